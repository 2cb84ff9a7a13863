//! Finds the keys that a flush has to look at, before it locks the database (merge-model.md, rule 13).
//!
//! ```text
//! unlocked   counters of other origins: memory, then the tree   only if there may be any
//! unlocked   the log: writes that the flush has not observed
//! locked     the log since then
//! ```
//!
//! A survey may name too many keys, never too few. Without one, the flush visits all keys.

use super::Database;
use crate::background::yield_core;
use crate::cells::Guards;
use crate::error::StoreError;
use crate::hash::SliceId;
use crate::log::{Class, LogReader};
use crate::tree::{ReadScope, Tree};
use std::collections::BTreeSet;
use std::sync::Arc;
use tandem_merge::{Dot, Effect, EffectReader, Object, Origins, RecordHeader, VersionVector};

/// The keys that one flush must visit.
#[derive(Debug)]
pub(super) struct Survey {
    keys: BTreeSet<Vec<u8>>,
    /// The survey is only valid while this tree and `origins` are current.
    tree: Arc<Tree>,
    origins: Arc<Origins>,
    /// Context of a received flush; `None` for a local one, which observes everything.
    context: Option<VersionVector>,
    /// Whether removed contributions to counters may be held.
    has_dead: bool,
    reader: LogReader,
}

impl Survey {
    /// Begins a survey; `None` if the log cannot tell which writes the context lacks.
    pub(super) fn begin(database: &Database, context: Option<VersionVector>) -> Option<Self> {
        let guards = database.cells.lock_all();
        let (tree, origins) = (database.cells.tree(), Arc::clone(guards.origins()?));
        let has_dead = database.cells.remembers();
        let commit = database.commit();
        let unseen = context.as_ref().filter(|c| !commit.history.vv.within(c));
        let head = commit.head();
        drop((commit, guards));
        database.flush(head).ok()?;
        let from = unseen.map_or(head, |context| {
            let lsn = database.log.start_for(|vv| vv.reached_by(context));
            lsn.max(database.serve_from())
        });
        Some(Self {
            keys: BTreeSet::new(),
            tree,
            origins,
            context,
            has_dead,
            reader: LogReader::open(Arc::clone(&database.log), from).ok()?,
        })
    }

    /// Surveys the database for a received flush; `None` if that is not possible or not needed.
    pub(super) fn for_record(database: &Database, header: &RecordHeader) -> Option<Self> {
        let context = database.commit().history.context_if_next(header)?;
        // Reading a held log waits for a sync, and a flush that has observed everything needs no keys.
        if database.log.is_held()
            && !database.cells.remembers()
            && database.commit().history.vv.within(&context)
        {
            return None;
        }
        let mut survey = Self::begin(database, Some(context))?;
        if survey.has_dead {
            let found = survey.find_counters(database, |object| Some(object.has_dead()));
            found.ok()?;
        }
        survey.read_log(database)?;
        Some(survey)
    }

    /// Returns the origin table at the start of the survey.
    pub(super) fn origins(&self) -> &Arc<Origins> {
        &self.origins
    }

    /// Adds the keys with contributions of incomplete origins that `is_wanted` selects. Stops when it returns `None`.
    /// Returns whether all keys were visited.
    pub(super) fn find_counters(
        &mut self,
        database: &Database,
        mut is_wanted: impl FnMut(&Object) -> Option<bool>,
    ) -> Result<bool, StoreError> {
        let growing = self.origins.growing();
        if !database.cells.contributors().meets(growing) {
            return Ok(true);
        }
        let mut take = |object: &Object| {
            if object.is_counted_by(growing) && is_wanted(object)? {
                self.keys.insert(object.key().to_vec());
            }
            Some(())
        };
        // Memory comes first, because an object that is unloaded meanwhile is in the tree.
        for id in SliceId::all() {
            yield_core();
            let stripe = database.cells.lock_stripe(id.stripe);
            let done =
                ReadScope::run(|scope| stripe.slice(scope, id.slice).try_for_each(&mut take))?;
            if done.is_none() {
                return Ok(false);
            }
        }
        for stored in self.tree.scan(0, u64::MAX) {
            let stored = stored?;
            if Object::may_be_counted(stored.state()) {
                let done = ReadScope::run_unlocked(|scope| {
                    let object = self.tree.load(scope, stored.key(), stored.state());
                    object.map(|object| take(&object))
                })??;
                if done.is_none() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Adds the keys of the records that were appended so far; `None` if they cannot be read.
    pub(super) fn read_log(&mut self, database: &Database) -> Option<()> {
        database.flush_all().ok()?;
        let limit = database.log.written();
        while let Some(entry) = self.reader.next(limit).ok()? {
            if entry.class != Class::Record {
                continue;
            }
            let (header, effects) = RecordHeader::decode(entry.payload).ok()?;
            let (origin, sequence) = (header.origin, header.sequence);
            let context = self.context.as_ref();
            if context.is_some_and(|context| context.covers(Dot { origin, sequence })) {
                continue;
            }
            let is_foreign = !self.origins.is_complete(origin);
            let mut effects = EffectReader::new(effects);
            while let Some(effect) = effects.next_effect().ok()? {
                let matters = context.is_some()
                    || (is_foreign && matches!(effect, Effect::Add { .. } | Effect::Copy { .. }))
                    || !effect.watermarks().is_empty();
                if let Some(key) = effect.key().filter(|_| matters) {
                    self.keys.insert(key.to_vec());
                }
            }
        }
        Some(())
    }

    /// Completes the survey with all stripes locked, and hands its keys to the flush if it is
    /// still valid.
    pub(super) fn finish(mut self, database: &Database, guards: &mut Guards<'_>) {
        let is_logged = self.context.as_ref().is_none_or(|context| {
            let history = &database.commit().history;
            history.base.reached_by(context) && !history.vv.has_holes() && !context.has_holes()
        });
        let is_valid = is_logged
            && Arc::ptr_eq(&self.tree, &database.cells.tree())
            && guards
                .origins()
                .is_some_and(|now| Arc::ptr_eq(now, &self.origins))
            && self.read_log(database).is_some();
        if is_valid {
            guards.surveyed = Some(self.keys.into_iter().collect());
        }
    }
}
