//! Applies `FLUSHDB`, which removes everything that its writer had observed. Counters to which other origins may still
//! add leave tombstones. Other survivors only exist if the writer had not seen all records (merge-model.md, rules 9 and
//! 13).

use super::{Cells, Guards};
use crate::background::free;
use crate::error::StoreError;
use crate::hash::{SLICES, hash_key};
use crate::record_info::RecordInfo;
use crate::tree::{ReadScope, Tree};
use hashbrown::HashTable;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tandem_merge::{Context, Effect, Object, Origins, Watermarks};

/// Maximum number of objects that are freed inline, because starting a thread would take longer.
const FREED_INLINE_MAX: usize = 1_000;

/// The record that a flush belongs to.
struct Flush<'a> {
    watermarks: Watermarks<'a>,
    record: RecordInfo<'a>,
}

impl Flush<'_> {
    /// Applies the flush to an object with its share of the watermarks. Returns whether anything survives.
    fn apply(
        &self,
        object: &mut Object,
        watermarks: Watermarks<'_>,
        origins: &Origins,
    ) -> Result<bool, StoreError> {
        let record = self.record;
        let has_seen_all = matches!(record.context, Context::Everything);
        if has_seen_all && !object.is_counted_by(origins.growing()) {
            return Ok(false);
        }
        let effect = Effect::Flush { watermarks };
        // A scope for each object ends the flush at the first unreadable page.
        ReadScope::try_run(|_| {
            object.apply(&effect, record.dot, record.stamp, record.context, origins)?;
            object.detach();
            Ok(!object.is_void())
        })
    }
}

impl Cells {
    /// Removes everything that a flush has observed, replaces the tree with `fresh`, and returns the old tree. All
    /// stripes must be locked. After an error, resident objects may be partly flushed.
    pub(super) fn flush(
        &self,
        guards: &mut Guards<'_>,
        watermarks: Watermarks<'_>,
        record: RecordInfo<'_>,
        fresh: Arc<Tree>,
    ) -> Result<Arc<Tree>, StoreError> {
        assert!(guards.is_whole(), "a flush holds every stripe");
        let flush = &Flush { watermarks, record };
        let origins = guards.origins().cloned().unwrap_or_default();
        let owes = self.contributors().meets(origins.growing());
        let survivors =
            ReadScope::try_run(|scope| match (record.context, guards.surveyed.take()) {
                (Context::Everything, _) if !owes => Ok(Vec::new()),
                (_, Some(keys)) => self.survivors_among(scope, &keys, guards, flush, &origins),
                (Context::Everything, None) if !self.remembers() => {
                    self.survivors_among(scope, &[], guards, flush, &origins)
                }
                (_, None) => self.survivors(scope, guards, flush, &origins),
            })?;
        let mut emptied = Vec::new();
        for stripe in guards.stripes_mut() {
            stripe.clear(&mut emptied);
        }
        if emptied.iter().map(HashTable::len).sum::<usize>() > FREED_INLINE_MAX {
            free(emptied);
        }
        if survivors.is_empty() {
            self.contributors.store(0, Ordering::Release);
        }
        self.remembers
            .store(!survivors.is_empty(), Ordering::Release);
        for survivor in survivors {
            let hash = hash_key(survivor.key());
            if let Some(stripe) = guards.stripe_mut(hash) {
                stripe.insert(hash, survivor);
            }
        }
        Ok(self.replace_tree(fresh))
    }

    /// Returns the survivors among the sorted `keys` and the keys with watermarks for incomplete origins. The caller
    /// knows that there are no others.
    fn survivors_among(
        &self,
        scope: &ReadScope,
        keys: &[Vec<u8>],
        guards: &Guards<'_>,
        flush: &Flush<'_>,
        origins: &Origins,
    ) -> Result<Vec<Object>, StoreError> {
        let mut left = Vec::new();
        let mut look = |key: &[u8], watermarks: Watermarks<'_>| {
            let hash = hash_key(key);
            let object = match guards
                .stripe(hash)
                .and_then(|stripe| stripe.find(scope, hash, key))
            {
                Some(resident) => Some(resident.clone()),
                None => self.read(scope, hash, key)?,
            };
            if let Some(mut object) = object
                && flush.apply(&mut object, watermarks, origins)?
            {
                left.push(object);
            }
            Ok::<(), StoreError>(())
        };
        let mut is_done = vec![false; keys.len()];
        for part in flush.watermarks.by_key() {
            let (key, watermarks) = part?;
            let index = keys.binary_search_by(|other| other.as_slice().cmp(key));
            if let Ok(index) = index {
                is_done[index] = true;
            }
            if index.is_ok() || watermarks.names_incomplete_origin(origins)? {
                look(key, watermarks)?;
            }
        }
        for (key, _) in keys.iter().zip(is_done).filter(|(_, is_done)| !is_done) {
            look(key, Watermarks::default())?;
        }
        Ok(left)
    }

    /// Returns the parts of all objects that survive the flush.
    fn survivors(
        &self,
        scope: &ReadScope,
        guards: &mut Guards<'_>,
        flush: &Flush<'_>,
        origins: &Origins,
    ) -> Result<Vec<Object>, StoreError> {
        let parts: HashMap<&[u8], Watermarks<'_>> =
            flush.watermarks.by_key().collect::<Result<_, _>>()?;
        let watermarks = |key: &[u8]| parts.get(key).copied().unwrap_or_default();
        let has_seen_all = matches!(flush.record.context, Context::Everything);
        let mut left = Vec::new();
        // The tree comes first, so that a failed scan changes nothing.
        let tree = self.tree();
        for stored in tree.scan(0, u64::MAX) {
            let stored = stored?;
            let key = stored.key();
            let resident = guards
                .stripe(stored.hash)
                .is_some_and(|stripe| stripe.bucket(stored.hash, key).is_some());
            let may_stay = !has_seen_all || Object::may_be_counted(stored.state());
            if may_stay && !resident {
                let mut object = tree.load(scope, key, stored.state())?;
                if flush.apply(&mut object, watermarks(key), origins)? {
                    left.push(object);
                }
            }
        }
        for stripe in guards.stripes_mut() {
            for slice in 0..SLICES {
                for object in stripe.slice_mut(scope, slice) {
                    let watermarks = watermarks(object.key());
                    if flush.apply(object, watermarks, origins)? {
                        left.push(std::mem::take(object));
                    }
                }
            }
        }
        Ok(left)
    }
}
