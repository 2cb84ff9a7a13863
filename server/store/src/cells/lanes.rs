//! Applies the effects of many records on several threads.
//!
//! A record is split into one *part* for each key. A *lane* has some of the locked stripes, and applies the parts for
//! them in the order of the log. Lanes share no object, so the result is that of one record after the other.

use super::read_ahead::wanted_by;
use super::{Cells, Guards};
use crate::crew::Crew;
use crate::error::StoreError;
use crate::hash::{SLICES, STRIPES, hash_key, stripe_of};
use crate::record_info::RecordInfo;
use crate::stripe::{Bucket, Stripe};
use crate::tree::{ReadScope, Tree};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tandem_merge::overruled::{Found, Search};
use tandem_merge::{Context, Effect, EffectReader, MissingPages, Object};
use tandem_proto::StoredDatabase;

/// Longest wait for stripes. A script may hold one for long, and readers of the others must not wait for it.
const LOCK_TIMEOUT: Duration = Duration::from_millis(2);
/// Number of lanes for each thread. With several, a thread that begins late or has busy keys takes fewer.
const LANES_PER_THREAD: usize = 4;
/// Most data on disk that a batch may need. Its keys are all in memory at once, even those that it deletes, and the
/// leaves of large collections are read under the locks of many stripes.
const COLD_BYTES_MAX: usize = 4 << 20;
/// Weight of a leaf on disk towards [`COLD_BYTES_MAX`]. It limits the number of reads for which others may wait.
const COLD_LEAF_BYTES: usize = 16 << 10;

/// Consecutive effects of a record on one key.
#[derive(Debug)]
pub(crate) struct Part<'r> {
    key: &'r [u8],
    hash: u64,
    effects: &'r [u8],
    stored: Stored,
}

/// The tree's version of a key that was not in memory, as of a [`Residence`].
#[derive(Debug)]
enum Stored {
    Unknown,
    Nothing,
    Stub(Box<[u8]>),
}

impl<'r> Part<'r> {
    pub(crate) fn new(key: &'r [u8], effects: &'r [u8]) -> Self {
        Self {
            key,
            hash: hash_key(key),
            effects,
            stored: Stored::Unknown,
        }
    }

    /// Returns its stripe, as a set with one bit for each.
    pub(crate) fn stripe_bit(&self) -> u64 {
        1 << stripe_of(self.hash)
    }

    /// Returns the amount of data on disk that it needs for its object. `was_cold` says that it has loaded the object.
    fn cold_bytes(&self, object: &Object, was_cold: bool) -> usize {
        let loaded_bytes = if was_cold { object.heap_bytes() } else { 0 };
        if !object.has_pages() {
            return loaded_bytes;
        }
        let mut missing = MissingPages::new(&|_| false);
        let mut reader = EffectReader::new(self.effects);
        while let Ok(Some(effect)) = reader.next_effect() {
            for wanted in wanted_by(&effect) {
                object.find_missing(wanted, &mut missing);
            }
        }
        // A list or stream that was just loaded needs the leaf at one end.
        loaded_bytes + missing.pages.len().max(usize::from(was_cold)) * COLD_LEAF_BYTES
    }
}

/// The state of the tree before keys are loaded, and the stripes that need no loads.
#[derive(Debug)]
pub(crate) struct Residence {
    tree: Arc<Tree>,
    version: u64,
    /// One bit per stripe, set if all its keys were in memory, and none had leaves on disk.
    whole: u64,
    /// The data on disk that the parts so far need.
    cold_bytes: AtomicUsize,
}

impl Residence {
    /// Whether the records need so much from the disk that they have to be applied one by one.
    fn is_too_cold(&self) -> bool {
        self.cold_bytes.load(Relaxed) > COLD_BYTES_MAX
    }
}

/// A part of an admitted record.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Step<'s> {
    /// Index of the record, and of the part within it.
    pub(crate) order: (usize, usize),
    pub(crate) part: &'s Part<'s>,
    pub(crate) record: RecordInfo<'s>,
}

/// The conflicts or the failure of a step.
#[derive(Debug)]
pub(crate) struct Finding {
    /// See [`Step::order`].
    pub(crate) order: (usize, usize),
    pub(crate) found: Result<Found, StoreError>,
}

struct Lane<'l, 's> {
    stripes: [Option<&'l mut Stripe>; STRIPES],
    steps: Vec<Step<'s>>,
    findings: Vec<Finding>,
}

impl Cells {
    /// Begins to load parts. Returns `None` while an observer is on, which needs one record after the other.
    pub(crate) fn residence(&self) -> Option<Residence> {
        if self.observer().is_some() {
            return None;
        }
        let tree = self.tree();
        let version = tree.version();
        let mut whole = 0;
        for (at, stripe) in self.stripes.iter().enumerate() {
            if let Some(stripe) = stripe.try_lock() {
                let has_all_keys = (0..SLICES).all(|slice| stripe.is_whole(slice));
                whole |= u64::from(has_all_keys && stripe.paged.is_empty()) << at;
            }
        }
        Some(Residence {
            tree,
            version,
            whole,
            cold_bytes: AtomicUsize::new(0),
        })
    }

    /// Reads the key of a part from the tree, so that this is rarely needed under the locks of many stripes. With
    /// `only_replaces`, its stub is enough.
    pub(crate) fn load_part(
        &self,
        residence: &Residence,
        part: &mut Part<'_>,
        only_replaces: bool,
    ) -> Result<(), StoreError> {
        if residence.whole & part.stripe_bit() != 0 || residence.is_too_cold() {
            return Ok(());
        }
        let mut guard = self.lock_resident(part.hash, part.key);
        let was_cold = guard.bucket.is_none();
        if was_cold {
            drop(guard);
            guard = if only_replaces {
                self.lock_to_replace(part.hash, part.key)?
            } else {
                self.lock_key(part.hash, part.key)?
            };
        }
        let Some(bucket) = guard.bucket else {
            // A copy, because the stub would keep its whole block in memory.
            let copy = guard.stub.as_deref().map(Box::from);
            part.stored = copy.map_or(Stored::Nothing, Stored::Stub);
            return Ok(());
        };
        let bytes = ReadScope::run(|scope| {
            let object = guard.stripe.at(scope, part.hash, bucket);
            object.map_or(0, |object| part.cold_bytes(object, was_cold))
        })?;
        if bytes > 0 {
            residence.cold_bytes.fetch_add(bytes, Relaxed);
        }
        Ok(())
    }

    /// Locks a set of stripes for [`apply_steps`](Self::apply_steps). Returns `None` if one of them is busy, or if
    /// `residence` is out of date or too cold.
    pub(crate) fn lock_lanes(&self, residence: &Residence, wanted: u64) -> Option<Guards<'_>> {
        if residence.is_too_cold() {
            return None;
        }
        let deadline = Instant::now() + LOCK_TIMEOUT;
        let mut guards = Guards::default();
        for (at, stripe) in self.stripes.iter().enumerate() {
            if wanted & (1 << at) != 0 {
                guards.list.push((at, stripe.try_lock_until(deadline)?));
            }
        }
        // From here on, a checkpoint can only change the rows of keys that stay in memory.
        let is_current = Arc::ptr_eq(&residence.tree, &self.tree())
            && residence.tree.version() == residence.version;
        (is_current && self.observer().is_none()).then_some(guards)
    }

    /// Applies steps, given in the order of the log, to the database with this stored number. Returns their findings in
    /// that order. A failure does not stop the other steps, whose records are in the log.
    pub(crate) fn apply_steps<'s>(
        &self,
        guards: &mut Guards<'_>,
        database: StoredDatabase,
        steps: impl Iterator<Item = Step<'s>>,
        (crew, threads): (&Crew, usize),
    ) -> Vec<Finding> {
        let count = (threads * LANES_PER_THREAD).clamp(1, STRIPES);
        let new_lane = || Lane {
            stripes: [const { None }; STRIPES],
            steps: Vec::new(),
            findings: Vec::new(),
        };
        let mut lanes: Vec<_> = std::iter::repeat_with(new_lane).take(count).collect();
        let mut lane_of = [0; STRIPES];
        for (at, guard) in &mut guards.list {
            // Blocked clients are served in the order in which their keys were written, so these share the first lane.
            if guard.interests.is_empty() {
                lane_of[*at] = *at % count;
            }
            lanes[lane_of[*at]].stripes[*at] = Some(&mut **guard);
        }
        for step in steps {
            lanes[lane_of[stripe_of(step.part.hash)]].steps.push(step);
        }
        crew.for_each(threads, lanes.iter_mut(), |lane| {
            self.run_lane(database, lane);
        });
        let mut findings: Vec<_> = lanes.into_iter().flat_map(|it| it.findings).collect();
        findings.sort_unstable_by_key(|finding| finding.order);
        findings
    }

    fn run_lane(&self, database: StoredDatabase, lane: &mut Lane<'_, '_>) {
        for step in &lane.steps {
            let stripe = lane.stripes[stripe_of(step.part.hash)].as_deref_mut();
            let stripe = stripe.expect("the stripes of all steps are locked");
            let mut found = Found::new(database);
            let applied =
                ReadScope::try_run(|scope| self.apply_step(scope, stripe, step, &mut found));
            if applied.is_err() || !found.conflicts.is_empty() {
                lane.findings.push(Finding {
                    order: step.order,
                    found: applied.map(|()| found),
                });
            }
        }
    }

    fn apply_step(
        &self,
        scope: &ReadScope,
        stripe: &mut Stripe,
        &Step { part, record, .. }: &Step<'_>,
        found: &mut Found,
    ) -> Result<(), StoreError> {
        let Part { key, hash, .. } = *part;
        let is_concurrent = !matches!(record.context, Context::Everything);
        let mut search =
            is_concurrent.then(|| Search::new(record.arrival(None), part.effects, found));
        let mut reader = EffectReader::new(part.effects);
        let mut last = None;
        while let Some(effect) = reader.next_effect()? {
            self.note(&effect, record.dot.origin);
            let bucket = match last {
                Some(bucket) => bucket,
                None => self.find_object(stripe, part, &effect, record.context)?,
            };
            if let Some(search) = &mut search {
                let object = || stripe.at(scope, hash, bucket?);
                search.before(object, &effect, &reader, &stripe.origins);
            }
            self.announce(stripe, hash, key, &effect);
            let (bucket, rivals) =
                stripe.apply(scope, hash, key, bucket, &effect, &mut reader, record)?;
            if let Some(search) = &mut search {
                let object = || stripe.at(scope, hash, bucket?);
                search.after(object, rivals, &reader, &stripe.origins);
            }
            last = Some(bucket);
            self.note_use(scope, stripe, hash, key, record);
        }
        Ok(())
    }

    /// Returns the bucket for the first effect of a part. Reads the tree if the key has left memory since it was loaded.
    fn find_object(
        &self,
        stripe: &mut Stripe,
        part: &Part<'_>,
        effect: &Effect<'_>,
        context: Context<'_>,
    ) -> Result<Option<Bucket>, StoreError> {
        let Part { key, hash, .. } = *part;
        if let Some(bucket) = stripe.bucket(hash, key) {
            return Ok(Some(bucket));
        }
        match &part.stored {
            Stored::Nothing => Ok(None),
            Stored::Stub(stub) => self.admit_replaced(stripe, hash, key, stub, effect, context),
            Stored::Unknown => {
                self.load_cold(stripe, hash, key)?;
                Ok(stripe.bucket(hash, key))
            }
        }
    }
}
