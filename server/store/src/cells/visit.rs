//! Visits the objects of memory and tree together, in order of (hash, key) and in steps of bounded size.
//!
//! ```text
//! no lock         read the rows of the next range of hashes
//! stripe locked   if the tree has not changed, merge them with the objects of that range in memory
//! ```
//!
//! An object leaves memory only after the tree has it, so a step sees its range as it is at one moment. The ranges are
//! adjacent, so a key that exists throughout is visited exactly once.

use super::Cells;
use crate::error::StoreError;
use crate::hash::{SLICES, STRIPES, SliceId, hash_key};
use crate::stripe::Stripe;
use crate::tree::{ReadScope, Stored, Tree, TreeError};
use lsm_tree::Slice;
use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tandem_lock::MutexGuard;
use tandem_merge::{Cursors, Object, Origins};

/// Limit of the first step, which is enough for a usual `SCAN`. It doubles with each step.
const STEP_BYTES_MIN: usize = 8 << 10;
/// Limit of all steps. The last row of a step may exceed it.
const STEP_BYTES_MAX: usize = 1 << 20;
/// Size that each row counts besides its own, which also bounds the number of rows in a step.
const ROW_BYTES: usize = 256;
/// Number of times that checkpoints may overtake a step before it reads with its stripe locked.
const UNLOCKED_READS_MAX: usize = 3;

/// Says whether a long read continues. It is called between steps, with no stripe locked.
pub type GoesOn<'a> = &'a dyn Fn() -> bool;

/// Row keys with their values, or with `None` for tombstones.
type Rows = Box<dyn Iterator<Item = Result<(Slice, Option<Slice>), TreeError>>>;

/// The rest of a slice in a snapshot of the tree.
struct Reader {
    tree: Arc<Tree>,
    version: u64,
    rows: Peekable<Rows>,
}

/// The rows of one step.
#[derive(Default)]
struct Batch {
    stored: Vec<Stored>,
    tombstones: usize,
    /// The hash at which the next step begins, unless the slice has ended.
    next: Option<u64>,
}

impl Reader {
    fn open(tree: Arc<Tree>, from: u64) -> Self {
        let version = tree.version();
        // Other kinds of rows begin at the highest hash, which no key has.
        let end = SliceId::of(from).last().saturating_add(1);
        let rows: Rows = Box::new(tree.rows_between(&from.to_be_bytes(), &end.to_be_bytes()));
        Self {
            tree,
            version,
            rows: rows.peekable(),
        }
    }

    fn is_current(&self, cells: &Cells) -> bool {
        Arc::ptr_eq(&self.tree, &cells.tree()) && self.tree.version() == self.version
    }

    /// Reads about `bytes_max`. Ends between two cursors of `SCAN`, so that a scan can continue there.
    fn read(&mut self, bytes_max: usize) -> Result<Batch, TreeError> {
        let mut batch = Batch::default();
        let mut bytes = 0;
        while let Some((key, value)) = self.rows.next().transpose()? {
            let cursor = cursor_of(&key);
            bytes += ROW_BYTES + key.len() + value.as_deref().map_or(0, <[u8]>::len);
            match value {
                Some(value) => batch.stored.push(Stored::new((key, value))),
                None => batch.tombstones += 1,
            }
            if bytes >= bytes_max
                && let Some(Ok((next, _))) = self.rows.peek()
                && cursor_of(next) != cursor
            {
                batch.next = Some(Cursors::KEYS.first_hash(cursor_of(next)));
                break;
            }
        }
        Ok(batch)
    }
}

fn cursor_of(row_key: &[u8]) -> u64 {
    let hash = row_key.first_chunk().copied().map_or(0, u64::from_be_bytes);
    Cursors::KEYS.of(hash)
}

/// A pass over the objects from some hash on.
pub(crate) struct Visit<'c> {
    cells: &'c Cells,
    /// The first hash of the next step; `None` at the end.
    position: Option<u64>,
    step_bytes: usize,
    /// Set while a slice is read in part.
    reader: Option<Reader>,
    /// Number of deleted keys that were passed.
    pub(crate) tombstones: usize,
}

impl<'c> Visit<'c> {
    pub(crate) fn new(cells: &'c Cells, from: u64) -> Self {
        Self {
            cells,
            position: Some(from),
            step_bytes: STEP_BYTES_MIN,
            reader: None,
            tombstones: 0,
        }
    }

    /// Returns the first hash of the next step, or `None` if the visit has ended.
    pub(crate) fn position(&self) -> Option<u64> {
        self.position
    }

    /// Calls `each` with the next objects of one slice, while their stripe is locked. If `each` returns false, the
    /// visit ends and this returns false. After an error, `each` may have seen incomplete objects.
    pub(crate) fn step(
        &mut self,
        mut each: impl FnMut(u64, &Object, &Origins) -> bool,
    ) -> Result<bool, StoreError> {
        let Some(from) = self.position.take() else {
            return Ok(true);
        };
        let id = SliceId::of(from);
        let mut stripe = self.cells.lock_stripe(id.stripe);
        let batch = self.read_current(&mut stripe, from)?;
        self.tombstones += batch.tombstones;
        let last = batch.next.map_or(id.last(), |next| next - 1);
        self.cells.tree().check_known_range(from..=last)?;
        let stored = batch.stored.into_iter().map(Ok);
        let each = |hash, object: &Object| each(hash, object, &stripe.origins);
        let wants_more = ReadScope::try_run(|scope| {
            self.cells
                .visit_merged(scope, &stripe, from..=last, stored, each)
        })?;
        drop(stripe);
        if batch.next.is_none() {
            self.reader = None;
        }
        if wants_more {
            self.position = last.checked_add(1);
        }
        Ok(wants_more)
    }

    /// Runs the remaining steps.
    pub(crate) fn finish(
        mut self,
        goes_on: GoesOn<'_>,
        mut each: impl FnMut(u64, &Object, &Origins) -> bool,
    ) -> Result<(), StoreError> {
        while self.position.is_some() {
            if !goes_on() {
                return Err(StoreError::Interrupted);
            }
            self.step(&mut each)?;
        }
        Ok(())
    }

    /// Returns rows that are valid for as long as the stripe stays locked. Releases the lock while it reads them.
    fn read_current(
        &mut self,
        stripe: &mut MutexGuard<'_, Stripe>,
        from: u64,
    ) -> Result<Batch, TreeError> {
        if !self.cells.needs_tree(stripe, SliceId::of(from)) {
            return Ok(Batch::default());
        }
        for _ in 0..UNLOCKED_READS_MAX {
            let batch = MutexGuard::unlocked(stripe, || self.read(from))?;
            if self
                .reader
                .as_ref()
                .is_some_and(|it| it.is_current(self.cells))
            {
                return Ok(batch);
            }
        }
        self.read(from)
    }

    fn read(&mut self, from: u64) -> Result<Batch, TreeError> {
        self.reader.take_if(|it| !it.is_current(self.cells));
        let open = || Reader::open(self.cells.tree(), from);
        let batch = self.reader.get_or_insert_with(open).read(self.step_bytes)?;
        if batch.next.is_some() {
            self.step_bytes = STEP_BYTES_MAX.min(2 * self.step_bytes);
        }
        Ok(batch)
    }
}

impl Cells {
    /// Calls `each` with every object until it returns false. After an error, `each` may have seen incomplete objects.
    pub fn visit_all(&self, mut each: impl FnMut(u64, &Object) -> bool) -> Result<(), StoreError> {
        Visit::new(self, 0).finish(&|| true, |hash, object, _| each(hash, object))
    }

    /// Calls `each` with the objects of a slice from hash `from` on, until it returns false. The stripe is locked
    /// during each call. Returns false if it stopped early.
    pub(crate) fn visit_slice(
        &self,
        id: SliceId,
        from: u64,
        mut each: impl FnMut(u64, &Object) -> bool,
    ) -> Result<bool, StoreError> {
        let mut visit = Visit::new(self, id.first().max(from));
        while visit.position().is_some_and(|hash| hash <= id.last()) {
            if !visit.step(|hash, object, _| each(hash, object))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Like [`visit_slice`](Self::visit_slice), for a stripe that stays locked.
    pub(crate) fn visit_locked(
        &self,
        scope: &ReadScope,
        stripe: &Stripe,
        id: SliceId,
        from: u64,
        each: impl FnMut(u64, &Object) -> bool,
    ) -> Result<bool, StoreError> {
        let first = id.first().max(from);
        self.tree().check_known_range(first..=id.last())?;
        let scan = || self.tree().scan(first, id.last());
        let stored = self.needs_tree(stripe, id).then(scan).into_iter().flatten();
        self.visit_merged(scope, stripe, first..=id.last(), stored, each)
    }

    /// Calls `each` with the objects in memory, starting at the slice with index `from` and wrapping around. Stops
    /// after a slice in which `each` returned true.
    pub(crate) fn visit_resident(
        &self,
        from: usize,
        goes_on: GoesOn<'_>,
        mut each: impl FnMut(&Object, &Origins) -> bool,
    ) -> Result<(), StoreError> {
        let count = STRIPES * SLICES;
        let slices = SliceId::nth(from % count).onwards().chain(SliceId::all());
        for id in slices.take(count) {
            if !goes_on() {
                return Err(StoreError::Interrupted);
            }
            let stripe = self.lock_stripe(id.stripe);
            let mut is_found = false;
            ReadScope::run(|scope| {
                for object in stripe.slice(scope, id.slice) {
                    is_found |= each(object, &stripe.origins);
                }
            })?;
            if is_found {
                break;
            }
        }
        Ok(())
    }

    /// Whether the tree may have keys of a slice that are not in memory.
    fn needs_tree(&self, stripe: &Stripe, id: SliceId) -> bool {
        !stripe.is_whole(id.slice) && !self.tree().is_empty()
    }

    /// Visits a range within one slice. An object in memory hides the stored one.
    fn visit_merged(
        &self,
        scope: &ReadScope,
        stripe: &Stripe,
        hashes: RangeInclusive<u64>,
        stored: impl Iterator<Item = Result<Stored, TreeError>>,
        mut each: impl FnMut(u64, &Object) -> bool,
    ) -> Result<bool, StoreError> {
        let mut resident: Vec<(u64, &Object)> = stripe
            .slice(scope, SliceId::of(*hashes.end()).slice)
            .map(|object| (hash_key(object.key()), object))
            .filter(|(hash, _)| hashes.contains(hash))
            .collect();
        resident.sort_unstable_by_key(|(hash, object)| (*hash, object.key()));
        let mut resident = resident.into_iter().peekable();
        let tree = self.tree();
        for row in stored {
            let row = row?;
            let mut is_hidden = false;
            while let Some((hash, object)) =
                resident.next_if(|(hash, object)| (*hash, object.key()) <= (row.hash, row.key()))
            {
                is_hidden = object.key() == row.key();
                if !object.is_void() && !each(hash, object) {
                    return Ok(false);
                }
            }
            if !is_hidden && !each(row.hash, &tree.load(scope, row.key(), row.state())?) {
                return Ok(false);
            }
        }
        Ok(resident.all(|(hash, object)| object.is_void() || each(hash, object)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resync::tests::world::{Site, checkpoint, unload_all};
    use tandem_merge::NEVER;

    const VALUE_BYTES: usize = 40 << 10;

    /// Returns a master with 4 MB in the first slice of its tree, and the keys in order.
    fn crowded() -> (Site, Vec<Vec<u8>>) {
        let names = (0u32..).map(|number| number.to_be_bytes().to_vec());
        let in_slice = names.filter(|key| hash_key(key) <= SliceId::nth(0).last());
        let mut keys: Vec<_> = in_slice.take(100).collect();
        keys.sort_by_key(|key| hash_key(key));
        let mut site = Site::new(1, 1).write_as_master();
        for key in &keys {
            site.command(|draft| draft.set(key, &vec![b'v'; VALUE_BYTES], NEVER));
        }
        checkpoint(&site.database);
        unload_all(&site.database);
        (site, keys)
    }

    #[test]
    fn bounded_steps_visit_each_key_once_while_keys_move_between_memory_and_tree() {
        let (mut site, mut keys) = crowded();
        let database = Arc::clone(&site.database);
        let mut visit = Visit::new(&database.cells, 0);
        let mut seen = Vec::new();
        for round in 0.. {
            let before = seen.len();
            let stepped = visit.step(|_, object, _| {
                seen.push(object.key().to_vec());
                true
            });
            assert!(stepped.unwrap());
            assert!(seen.len() - before <= STEP_BYTES_MAX / VALUE_BYTES + 1);
            if visit.position() > Some(SliceId::nth(0).last()) {
                break;
            }
            let removed = keys.pop().unwrap();
            site.command(|draft| draft.sweep(&removed));
            for key in keys.iter().skip(seen.len() - 1).take(2) {
                site.command(|draft| draft.set(key, &vec![b'w'; VALUE_BYTES], NEVER));
            }
            if round % 2 == 0 {
                checkpoint(&database);
                unload_all(&database);
            }
        }
        assert_eq!(seen, keys);
    }

    #[test]
    fn a_step_reads_without_the_lock_and_again_if_a_checkpoint_overtakes_it() {
        let (mut site, keys) = crowded();
        let database = Arc::clone(&site.database);
        let mut reader = Reader::open(database.cells.tree(), 0);
        let mut doomed = Some(keys[0].clone());
        let _directory = std::mem::replace(&mut site.directory, tempfile::tempdir().unwrap());
        let rows: Rows = Box::new(reader.rows.inspect(move |_| {
            if let Some(key) = doomed.take() {
                assert!(!site.database.cells.stripes[0].is_locked());
                site.command(|draft| draft.sweep(&key));
                checkpoint(&site.database);
            }
        }));
        reader.rows = rows.peekable();
        let mut visit = Visit::new(&database.cells, 0);
        visit.reader = Some(reader);
        let mut seen = Vec::new();
        let finished = visit.finish(&|| true, |_, object, _| {
            seen.push(object.key().to_vec());
            true
        });
        finished.unwrap();
        assert_eq!(seen, keys[1..]);
    }
}
