//! RENAME and COPY of large collections (merge-model.md, rule 19).
//!
//! A copy cannot be replayed over a source that is newer than the copy. So a run contains either all copies of a record
//! or none:
//!
//! ```text
//! applied before the run began   the run lists its dot, and a replay only repeats the record's other effects
//! applied during the run         the run first takes sources and targets as they were, and a replay copies again
//! ```

use super::run::{EarlyKey, Run};
use super::{Cells, Guards};
use crate::counts::Counts;
use crate::error::StoreError;
use crate::hash::{SliceId, hash_key};
use crate::record_info::RecordInfo;
use crate::tree::ReadScope;
use tandem_merge::effect::generation_of;
use tandem_merge::{Dot, Effect, EffectReader, Object, VersionVector};

impl Cells {
    /// Applies the copies at the start of a record. Their sources are in the state that the writer saw, whose version
    /// vector is `seen`.
    pub(super) fn copy(
        &self,
        scope: &ReadScope,
        guards: &mut Guards<'_>,
        effects: &[u8],
        record: RecordInfo<'_>,
        seen: &VersionVector,
    ) -> Result<(), StoreError> {
        let is_new = self.register(scope, guards, effects, record.dot)?;
        let mut reader = EffectReader::new(effects);
        while let Some(Effect::Copy {
            key,
            source,
            kind,
            moves,
            watermarks,
        }) = reader.next_effect()?
        {
            let (from, hash) = (hash_key(source), hash_key(key));
            let source = guards
                .stripe(from)
                .and_then(|stripe| stripe.find(scope, from, source));
            let stamp = generation_of(effects, key).unwrap_or(record.stamp);
            let copy = source
                .filter(|_| is_new)
                .and_then(|source| source.copied(key, kind, (record.dot, stamp), seen));
            let Some(stripe) = guards.stripe_mut(hash) else {
                continue;
            };
            let clear = Effect::Clear { key, watermarks };
            self.note(&clear, record.dot.origin);
            stripe.apply(
                scope,
                hash,
                key,
                stripe.bucket(hash, key),
                &clear,
                &mut EffectReader::new(&[]),
                record,
            )?;
            if let Some(mut copy) = copy {
                if !moves {
                    // A page belongs to one key.
                    copy.detach();
                }
                stripe.join(scope, hash, copy, Object::adopt);
                stripe.paged.entry(hash).or_default();
            }
            self.note_use(scope, stripe, hash, key, record);
        }
        Ok(())
    }

    /// Keeps the copies of a record out of the run in progress. Returns false if the tree already has them.
    fn register(
        &self,
        scope: &ReadScope,
        guards: &mut Guards<'_>,
        effects: &[u8],
        dot: Dot,
    ) -> Result<bool, StoreError> {
        let mut copies = self.copies.lock();
        if !copies.applied.insert(dot) {
            return Ok(false);
        }
        if let Some(run) = &mut copies.run {
            let mut reader = EffectReader::new(effects);
            while let Some(Effect::Copy { key, source, .. }) = reader.next_effect()? {
                run.take_early(scope, guards, source);
                run.take_early(scope, guards, key);
            }
        }
        Ok(true)
    }

    /// Starts a run. Returns the records whose copies it will contain, which include all that are in the log by now.
    pub(super) fn begin_run(&self) -> Vec<Dot> {
        // A record is appended and applied under the locks of its stripes.
        self.await_records();
        let mut copies = self.copies.lock();
        assert!(copies.run.is_none(), "only one run is written at a time");
        copies.run = Some(Run::default());
        copies.applied.iter().copied().collect()
    }

    /// Ends the snapshot phase of a run. Returns the change of the tree's counts by the keys that were taken early.
    pub(super) fn end_run(&self) -> Counts {
        let run = self.copies.lock().run.take();
        run.unwrap_or_default().grown
    }

    /// Notes that the run takes a slice, whose stripe is locked. Returns its keys that were taken early.
    pub(super) fn pass(&self, id: SliceId) -> Vec<EarlyKey> {
        let mut copies = self.copies.lock();
        let Some(run) = &mut copies.run else {
            return Vec::new();
        };
        debug_assert!(run.passed < Some(id), "a run takes the slices in order");
        run.passed = Some(id);
        let is_here = |one: &mut EarlyKey| SliceId::of(one.hash) == id;
        run.early.extract_if(.., is_here).collect()
    }

    /// Leaves a slice out of the run, unless the run has taken one of its keys early. Returns whether it did.
    pub(super) fn skip(&self, id: SliceId) -> bool {
        let _stripe = self.lock_stripe(id.stripe);
        let mut copies = self.copies.lock();
        let run = copies.run.as_mut().expect("a run is being written");
        let has_early = run.early.iter().any(|one| SliceId::of(one.hash) == id);
        if !has_early {
            run.passed = Some(id);
        }
        !has_early
    }

    /// Notes before a replay which records' copies the tree has.
    pub(crate) fn restore_copies(&self, applied: Vec<Dot>) {
        self.copies.lock().applied = applied.into_iter().collect();
    }

    /// Forgets the records that a restart no longer replays.
    pub(crate) fn forget_copies(&self, saved: &VersionVector) {
        self.copies.lock().applied.retain(|dot| !saved.covers(*dot));
    }
}

#[cfg(test)]
mod tests;
