//! A database's objects: stripes in memory over a tree, without log or version vector.
//!
//! Both the main state of a database and the side state of a full resync are `Cells`.

mod copy;
mod flush;
mod guards;
mod key;
mod lanes;
mod leaves;
mod load;
mod observe;
mod read_ahead;
mod recent;
mod replace;
mod run;
mod snapshots;
mod unload;
mod visit;
mod write;

pub(crate) use guards::Guards;
pub(crate) use key::KeyGuard;
pub(crate) use lanes::{Part, Residence, Step};
pub use read_ahead::{ReadAhead, Round};
pub(crate) use replace::is_replacement;
pub use visit::GoesOn;
pub(crate) use visit::Visit;

pub(crate) use write::Extent;

use crate::background::yield_core;
use crate::counts::{Counts, TreeContents};
use crate::error::StoreError;
use crate::hash::{STRIPES, SliceId, hash_key, stripe_of};
use crate::listener::Listener;
use crate::observer::Observer;
use crate::passes::SweepProgress;
use crate::prefetch::TableHint;
use crate::readers::Readers;
use crate::record_info::{ConflictSearch, RecordInfo};
use crate::stripe::{Bucket, Changes, Stripe, WARMED};
use crate::tree::{ReadScope, Tree};
use crate::usage::{Snapshot, Usage};
use smallvec::SmallVec;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tandem_lock::{Mutex, MutexGuard, RwLock, order};
use tandem_merge::overruled::Search;
use tandem_merge::{Effect, EffectReader, Object, OriginIndex, OriginSet, Origins, VersionVector};
use tandem_proto::StoredDatabase;

/// Stripes over a tree.
#[derive(Debug)]
pub struct Cells {
    stripes: Vec<Mutex<Stripe, order::Stripe>>,
    /// One prefetch hint per slice, allocated when the first table becomes large.
    hints: OnceLock<Vec<TableHint>>,
    tree: RwLock<Arc<Tree>, order::Innermost>,
    readers: Arc<Readers>,
    /// The [`OriginSet`] of the origins that may have contributed to a counter since the last complete flush.
    contributors: AtomicU64,
    /// Whether dead contributions to counters may exist.
    remembers: AtomicBool,
    /// Whether records from other instances have written keys that blocked clients wait for.
    pub(crate) has_ready: AtomicBool,
    /// Set when a client first enables tracking.
    pub(crate) listener: OnceLock<Arc<dyn Listener>>,
    /// Set, with the stored number of the database, when the first follower connects.
    pub(crate) observer: OnceLock<(StoredDatabase, Arc<dyn Observer>)>,
    /// Hash of the most recently used large object, and when the unloader noticed that use.
    last_large: Mutex<Option<(u64, Instant)>>,
    /// Minimum size of a collection that is stored leaf by leaf.
    large_bytes: usize,
    /// Whether these are the objects of a replay, which needs the outdated rows that the tree refuses to others.
    pub(crate) reads_refused_keys: bool,
    loads: recent::Loads,
    snapshots: snapshots::Snapshots,
    /// The counts of the last report.
    reported: Mutex<Counts>,
    copies: Mutex<run::Copies>,
    /// The changes that runs have taken, until their objects are settled.
    taken: Mutex<Vec<(SliceId, Changes)>>,
    pub(crate) sweep: SweepProgress,
    /// Size and use of the keys, for a cache or a quota.
    pub usage: Usage,
}

/// How long a report waits for stripes that are in use.
const REPORT_TIMEOUT: Duration = Duration::from_millis(100);

impl Cells {
    /// Creates empty stripes over `tree`. Collections of at least `large_bytes` are stored leaf by leaf.
    pub(crate) fn new(
        tree: Arc<Tree>,
        origins: &Arc<Origins>,
        contents: TreeContents,
        large_bytes: usize,
    ) -> Self {
        tree.load_index(contents);
        let has_counters = contents.has_counters;
        let whole = tree.is_empty();
        let usage = Usage::new(large_bytes);
        if let Some(snapshot) = tree.directory().and_then(Snapshot::load) {
            usage.resume(snapshot);
        }
        let cells = Self {
            stripes: (0..STRIPES)
                .map(|_| Mutex::new(Stripe::new(Arc::clone(origins), whole)))
                .collect(),
            hints: OnceLock::new(),
            readers: Arc::clone(tree.readers()),
            tree: RwLock::new(tree),
            // The contributors to counters in the tree are unknown.
            contributors: AtomicU64::new(if has_counters { OriginSet::ALL.0 } else { 0 }),
            remembers: AtomicBool::new(has_counters),
            has_ready: AtomicBool::new(false),
            listener: OnceLock::new(),
            observer: OnceLock::new(),
            last_large: Mutex::new(None),
            large_bytes,
            reads_refused_keys: false,
            loads: recent::Loads::default(),
            snapshots: snapshots::Snapshots::default(),
            reported: Mutex::default(),
            copies: Mutex::default(),
            taken: Mutex::default(),
            sweep: SweepProgress::default(),
            usage,
        };
        cells.stripes[0].lock().counts = contents.counts;
        cells
    }

    /// Returns the current tree.
    pub fn tree(&self) -> Arc<Tree> {
        Arc::clone(&self.tree.read())
    }

    /// Replaces the tree and returns the old one. All stripes must be locked.
    pub(crate) fn replace_tree(&self, tree: Arc<Tree>) -> Arc<Tree> {
        if let Some(listener) = self.listener.get() {
            listener.replaced();
        }
        self.usage.reset();
        let old = std::mem::replace(&mut *self.tree.write(), tree);
        self.sweep.is_outdated.store(true, Ordering::Release);
        old
    }

    /// Whether there may be counters.
    pub fn counted(&self) -> bool {
        !self.contributors().is_empty()
    }

    /// Returns the origins that may have contributed to a counter.
    #[inline]
    pub(crate) fn contributors(&self) -> OriginSet {
        OriginSet(self.contributors.load(Ordering::Acquire))
    }

    /// Whether dead contributions to counters may exist.
    pub(crate) fn remembers(&self) -> bool {
        self.remembers.load(Ordering::Acquire)
    }

    /// Tracks the contributors and dead contributions that an effect creates.
    #[inline]
    fn note(&self, effect: &Effect<'_>, writer: OriginIndex) {
        if matches!(effect, Effect::Add { .. }) {
            let whose = OriginSet::of(writer);
            if !self.contributors().meets(whose) {
                self.contributors.fetch_or(whose.0, Ordering::AcqRel);
            }
        } else if !effect.watermarks().is_empty() {
            self.remembers.store(true, Ordering::Release);
        }
    }

    /// Reports an effect to the listener, unless it removes a key whose expiry was reported.
    #[inline]
    fn announce(&self, stripe: &Stripe, hash: u64, key: &[u8], effect: &Effect<'_>) {
        if let Some(listener) = self.listener.get()
            && !effect.is_silent()
            && !(matches!(effect, Effect::Expire { .. } | Effect::Clear { .. })
                && stripe.has_ended(hash))
        {
            listener.changed(hash, key);
        }
    }

    /// Updates the index of uses after a write.
    #[inline]
    fn note_use(
        &self,
        scope: &ReadScope,
        stripe: &Stripe,
        hash: u64,
        key: &[u8],
        record: RecordInfo<'_>,
    ) {
        if self.usage.is_on() {
            let object = stripe.find(scope, hash, key);
            self.usage.note(hash, object, record.stamp, true);
        }
    }

    /// Locks one stripe.
    #[inline]
    pub(crate) fn lock_stripe(&self, stripe: usize) -> MutexGuard<'_, Stripe> {
        self.stripes[stripe].lock()
    }

    /// Locks the stripe of one key and makes sure that its object is in memory if it exists.
    #[inline]
    pub(crate) fn lock_one(&self, hash: u64, key: &[u8]) -> Result<Guards<'_>, StoreError> {
        let at = stripe_of(hash);
        let mut guard = self.stripes[at].lock();
        self.load_unlocking(&mut guard, hash, key)?;
        Ok(Guards::one(hash, guard))
    }

    /// Locks the stripes of these keys in order and [loads the first objects](Self::load_first), whose number it returns.
    pub(crate) fn lock_keys<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Result<(Guards<'_>, usize), StoreError> {
        let hashed: SmallVec<(u64, &[u8]), 8> = keys.map(|key| (hash_key(key), key)).collect();
        if hashed.len() > 1 {
            // The cache misses of the keys then overlap.
            let first = hashed.iter().take(WARMED).map(|(hash, _)| (*hash, None));
            self.prefetch(&first.collect::<SmallVec<_, 8>>());
        }
        let mut wanted = hashed
            .iter()
            .fold(0u64, |set, (hash, _)| set | 1 << stripe_of(*hash));
        let mut guards = Guards::default();
        while wanted != 0 {
            let at = wanted.trailing_zeros() as usize;
            guards.list.push((at, self.stripes[at].lock()));
            wanted &= wanted - 1;
        }
        let loaded = self.load_first(&mut guards, hashed.into_iter())?;
        Ok((guards, loaded))
    }

    /// Locks all stripes.
    pub(crate) fn lock_all(&self) -> Guards<'_> {
        Guards {
            list: self.stripes.iter().map(Mutex::lock).enumerate().collect(),
            ..Guards::default()
        }
    }

    /// Applies the effects of a record to locked stripes, whose objects are loaded unless the guards are partial. A
    /// flush needs all stripes; it takes an empty tree from `fresh` and returns the old one. A record with copies needs
    /// `seen`, the version vector of its writer. The conflicts of a record that may be concurrent go to `search`.
    pub(crate) fn apply(
        &self,
        guards: &mut Guards<'_>,
        effects: &[u8],
        record: RecordInfo<'_>,
        seen: Option<&VersionVector>,
        fresh: &mut dyn FnMut() -> Arc<Tree>,
        search: Option<ConflictSearch<'_>>,
    ) -> Result<Option<Arc<Tree>>, StoreError> {
        let is_partial = guards.is_partial;
        if is_partial {
            self.load_copied(guards, effects)?;
        }
        let observation = self.observer().map(|(database, observer)| {
            let stripe = |hash: u64| guards.stripe(hash);
            let is_unread = is_partial || guards.stub.is_some();
            self.observe(database, observer, effects, record.dot, &stripe, is_unread)
        });
        let applied = ReadScope::try_run(|scope| {
            if let Some(seen) = seen {
                self.copy(scope, guards, effects, record, seen)?;
            }
            let mut reader = EffectReader::new(effects);
            let mut search =
                search.map(|it| Search::new(record.arrival(it.replayed), effects, it.found));
            let (mut old_tree, mut last) = (None, None::<(&[u8], u64, Option<Bucket>)>);
            while let Some(effect) = reader.next_effect()? {
                let Some(key) = effect.key() else {
                    last = None;
                    old_tree = Some(self.flush(guards, effect.watermarks(), record, fresh())?);
                    continue;
                };
                if matches!(effect, Effect::Copy { .. }) {
                    continue;
                }
                self.note(&effect, record.dot.origin);
                // The reader returns the same slice while the key stays the same.
                let known = last
                    .take()
                    .filter(|(former, ..)| std::ptr::eq(*former, key));
                let hash = known.map_or_else(|| hash_key(key), |(_, hash, _)| hash);
                let stub = guards.stub.take();
                let Some(stripe) = guards.stripe_mut(hash) else {
                    continue;
                };
                if is_partial && known.is_none() {
                    self.load(stripe, hash, key)?;
                }
                let bucket = match stub {
                    None => known.map_or_else(|| stripe.bucket(hash, key), |(.., bucket)| bucket),
                    Some(stub) => {
                        self.admit_replaced(stripe, hash, key, &stub, &effect, record.context)?
                    }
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
                last = Some((key, hash, bucket));
                self.note_use(scope, stripe, hash, key, record);
            }
            Ok(old_tree)
        });
        if let Some(observation) = observation {
            observation.report(guards, applied.is_ok());
        }
        applied
    }

    pub(crate) fn note_contributions_of(&self, object: &Object) {
        if object.has_contributions() {
            self.contributors.store(OriginSet::ALL.0, Ordering::Release);
            self.remembers.store(true, Ordering::Release);
        }
    }

    /// Inserts an object in place of one of the tree's [`OldRoots`](crate::tree::OldRoots).
    pub(crate) fn replace_root(&self, hash: u64, object: Object) -> Result<(), StoreError> {
        self.note_contributions_of(&object);
        let mut stripe = self.stripes[stripe_of(hash)].lock();
        ReadScope::run(|scope| stripe.replace_root(scope, hash, object))?;
        Ok(())
    }

    /// Adds a part to an object that has none of its elements yet.
    pub(crate) fn absorb(&self, hash: u64, part: Object) -> Result<(), StoreError> {
        self.note_contributions_of(&part);
        let mut stripe = self.stripes[stripe_of(hash)].lock();
        self.load(&mut stripe, hash, part.key())?;
        ReadScope::run(|scope| stripe.join(scope, hash, part, Object::absorb))?;
        Ok(())
    }

    /// Returns the number of keys, without those that are known to be expired.
    pub fn keys(&self) -> i64 {
        self.counts().keys
    }

    /// Returns the counts, without the keys that are known to be expired.
    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for stripe in &self.stripes {
            counts += stripe.lock().shown();
        }
        counts
    }

    /// Whether any key has an expiry, in the future or in the past.
    pub fn has_expiries(&self) -> bool {
        let stripes = self.stripes.iter();
        stripes
            .map(|stripe| stripe.lock().counts.expires)
            .sum::<i64>()
            > 0
    }

    /// Like [`counts`](Self::counts), for reports. Returns the previous result instead of waiting for a long script.
    pub fn reported_counts(&self) -> Counts {
        let deadline = Instant::now() + REPORT_TIMEOUT;
        let mut reported = self.reported.lock();
        let mut counts = Counts::default();
        for stripe in &self.stripes {
            let Some(stripe) = stripe.try_lock_until(deadline) else {
                return *reported;
            };
            counts += stripe.shown();
        }
        *reported = counts;
        counts
    }

    /// Passes a new origin table to every stripe. Must be called before a dot of a new origin arrives.
    pub(crate) fn set_origins(&self, origins: &Arc<Origins>) {
        for stripe in &self.stripes {
            stripe.lock().origins = Arc::clone(origins);
        }
    }

    /// The same without locks, so that the caller may hold later ones.
    pub(crate) fn set_origins_unshared(&mut self, origins: &Arc<Origins>) {
        for stripe in &mut self.stripes {
            stripe.get_mut().origins = Arc::clone(origins);
        }
    }

    /// Sets [`Stripe::unsent`] in every stripe.
    pub(crate) fn set_unsent(&self, unsent: Option<(OriginIndex, u64)>) {
        for stripe in &self.stripes {
            stripe.lock().unsent = unsent;
        }
    }

    /// Prefetches the objects of a slice, a few at a time, so that a scan does not wait for memory under the stripe's
    /// lock.
    pub(crate) fn warm(&self, id: SliceId) {
        yield_core();
        let mut from = 0;
        while self.stripes[id.stripe].lock().warm(id.slice, from, WARMED) {
            from += WARMED;
        }
    }

    /// Exchanges the contents of two states of the same database, and gives this one `origins`. Returns the old tree.
    pub(crate) fn swap(
        &self,
        guards: &mut Guards<'_>,
        other: &mut Self,
        origins: &Origins,
    ) -> Arc<Tree> {
        let origins = Arc::new(origins.clone());
        for (mine, theirs) in guards.stripes_mut().zip(&mut other.stripes) {
            let theirs = theirs.get_mut();
            std::mem::swap(mine, theirs);
            mine.origins = Arc::clone(&origins);
            // Watches and blocked clients belong to the database, not to its state.
            std::mem::swap(&mut mine.interests, &mut theirs.interests);
            mine.interests.replaced();
        }
        self.contributors
            .store(other.contributors().0, Ordering::Release);
        self.remembers
            .store(other.remembers.load(Ordering::Acquire), Ordering::Release);
        std::mem::swap(&mut *self.copies.lock(), other.copies.get_mut());
        if let Some((_, observer)) = self.observer() {
            observer.lost_track();
        }
        self.replace_tree(other.tree())
    }
}
