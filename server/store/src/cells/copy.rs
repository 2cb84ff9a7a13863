//! RENAME and COPY of large collections (MODEL.md, rule 19).
//!
//! A copy cannot be replayed over a source that is newer than it. So each run has a record with copies either wholly or
//! not at all:
//!
//! ```text
//! applied before the run began   the run lists its dot, and a replay only repeats the record's other effects
//! applied during the run         the run first takes sources and targets as they were, and a replay copies again
//! ```

use super::run::{Early, Run};
use super::{Cells, Guards};
use crate::counts::Counts;
use crate::error::StoreError;
use crate::hash::{hash_key, shard_of, slice_of};
use tandem_merge::{Context, Dot, Effect, EffectReader, Object, Stamp, VersionVector};

impl Cells {
    /// Applies the copies with which a record begins. Their sources are as the record's writer had them, who held `seen`.
    pub(super) fn copy(
        &self,
        guards: &mut Guards<'_>,
        effects: &[u8],
        written: (Dot, Stamp),
        (context, seen): (Context<'_>, &VersionVector),
    ) -> Result<(), StoreError> {
        let is_new = self.register(guards, effects, written.0)?;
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
                .shard(from)
                .and_then(|shard| shard.find(from, source));
            let copy = source
                .filter(|_| is_new)
                .and_then(|source| source.copied(key, kind, written, seen));
            let Some(shard) = guards.shard_mut(hash) else {
                continue;
            };
            let clear = Effect::Clear { key, watermarks };
            self.note(&clear, written.0.origin);
            shard.apply(
                (hash, key),
                shard.place(hash, key),
                &clear,
                written,
                context,
            )?;
            if let Some(mut copy) = copy {
                if !moves {
                    // A page belongs to one key.
                    copy.detach();
                }
                shard.join(hash, copy, Object::adopt);
                shard.paged.entry(hash).or_default();
            }
        }
        Ok(())
    }

    /// Keeps a record with copies out of the run in progress. False when the tree has its copies already.
    fn register(
        &self,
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
                run.take_early(guards, source);
                run.take_early(guards, key);
            }
        }
        Ok(true)
    }

    /// Begins a run. Returns the records whose copies it has, which include all that are in the log by now.
    pub(super) fn begin_run(&self) -> Vec<Dot> {
        // A record is appended and applied under the locks of its shards.
        for shard in &self.shards {
            drop(shard.lock());
        }
        let mut copies = self.copies.lock();
        copies.run = Some(Run::default());
        copies.applied.iter().copied().collect()
    }

    /// Ends the taking of objects. Returns what the tree gains by those that were taken early.
    pub(super) fn end_run(&self) -> Counts {
        let run = self.copies.lock().run.take();
        run.unwrap_or_default().grown
    }

    /// Notes that the run takes a slice, whose shard is locked. Returns its keys that were taken early.
    pub(super) fn pass(&self, place: (usize, usize)) -> Vec<Early> {
        let mut copies = self.copies.lock();
        let Some(run) = &mut copies.run else {
            return Vec::new();
        };
        run.passed = Some(place);
        let is_here = |one: &mut Early| (shard_of(one.hash), slice_of(one.hash)) == place;
        run.early.extract_if(.., is_here).collect()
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
