//! Applies records from other instances, and appends them to the local log.

use super::survey::Survey;
use super::{Commit, Database};
use crate::cells::{Guards, is_replacement};
use crate::error::StoreError;
use crate::hash::hash_key;
use crate::log::Joint;
use crate::lsn::Lsn;
use crate::mark;
use crate::record_info::{ConflictSearch, RecordInfo};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use tandem_merge::codec::DecodeError;
use tandem_merge::effect::{has_copies, is_flush};
use tandem_merge::history::Admission;
use tandem_merge::overruled::Found;
use tandem_merge::patch::is_takeover;
use tandem_merge::{
    Context, Dot, Effect, EffectReader, History, Origin, OriginIndex, RecordHeader, Row,
    VersionVector,
};

const UNANNOUNCED: DecodeError = DecodeError {
    what: "announced origin",
    offset: 0,
};

/// Maps a link's origin indexes to those of this database.
#[derive(Debug, Clone, Default)]
pub struct OriginMap {
    to: Vec<OriginIndex>,
}

impl OriginMap {
    /// Returns the identity map, for records of the local log.
    pub fn identity(count: usize) -> Self {
        Self {
            to: (0..count).map(|at| OriginIndex(at as u32)).collect(),
        }
    }

    /// Returns the local index for the link's `index`, or `None` if the link has not announced it.
    pub fn get(&self, index: OriginIndex) -> Option<OriginIndex> {
        self.to.get(index.at()).copied()
    }

    /// Returns the number of origins that the link has announced.
    pub fn len(&self) -> usize {
        self.to.len()
    }

    /// Whether the link has announced no origin.
    pub fn is_empty(&self) -> bool {
        self.to.is_empty()
    }

    /// Whether each origin of the link has the same index here.
    pub(crate) fn is_identity(&self) -> bool {
        self.to
            .iter()
            .enumerate()
            .all(|(at, index)| index.at() == at)
    }

    /// Returns the link's indexes by the local ones.
    pub(crate) fn inverse(&self) -> BTreeMap<OriginIndex, OriginIndex> {
        self.to
            .iter()
            .copied()
            .zip((0..).map(OriginIndex))
            .collect()
    }

    /// Translates the origins of a header. Fails for an unannounced origin.
    pub fn header(&self, mut header: RecordHeader) -> Result<RecordHeader, DecodeError> {
        header.origin = self.get(header.origin).ok_or(UNANNOUNCED)?;
        for (origin, _) in &mut header.gains {
            *origin = self.get(*origin).ok_or(UNANNOUNCED)?;
        }
        Ok(header)
    }

    /// Translates the rows of a version vector. Fails for an unannounced origin.
    pub fn vector<'r>(
        &self,
        rows: impl Iterator<Item = (OriginIndex, &'r Row)>,
    ) -> Result<VersionVector, DecodeError> {
        let mut out = VersionVector::new();
        for (origin, row) in rows {
            out.set_row(self.get(origin).ok_or(UNANNOUNCED)?, row.clone());
        }
        Ok(out)
    }
}

/// Result of applying a received record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Applied {
    /// The record was already held.
    Skipped(Dot),
    /// The record was applied, and ends at this LSN in the local log.
    Applied(Dot, Lsn),
}

impl Database {
    /// Adds the next origin of a link's table to `map`.
    pub fn announce(&self, map: &mut OriginMap, origin: Origin) {
        let (index, known) = {
            let mut commit = self.commit.lock();
            let before = commit.history.origins.len();
            (
                commit.history.origins.intern(origin),
                commit.history.origins.len() == before,
            )
        };
        if !known {
            self.share_origins();
        }
        map.to.push(index);
    }

    /// Applies one record from a link whose origins `map` translates. `admitted` runs under the commit lock, before the
    /// record can be shipped further. The caller uses it to update its view of the sender, so that the record is not
    /// echoed.
    pub fn apply(
        &self,
        record: &[u8],
        map: &OriginMap,
        admitted: &mut dyn FnMut(Dot),
    ) -> Result<Applied, StoreError> {
        let mut received = self.decode(record, map)?.lock()?;
        let logged = received.log(None, admitted)?;
        let applied = received.apply(logged);
        received.unlock();
        applied
    }

    /// Prepares a received record, without a lock.
    #[inline]
    pub(super) fn decode<'r>(
        &'r self,
        record: &'r [u8],
        map: &OriginMap,
    ) -> Result<Decoded<'r>, StoreError> {
        let (header, effects) = RecordHeader::decode(record)?;
        let header = map.header(header)?;
        self.log.check()?;
        self.check_complete()?;
        let survey = is_flush(effects)
            .then(|| Survey::for_record(self, &header))
            .flatten();
        Ok(Decoded {
            database: self,
            header,
            effects,
            survey,
        })
    }

    /// Appends an admitted record to the log and the history. The caller holds the locks of its stripes. Returns its end,
    /// and its context if it is concurrent with other records.
    #[inline]
    pub(super) fn log_admitted(
        &self,
        commit: &mut Commit,
        header: &RecordHeader,
        effects: &[u8],
        joint: Option<&Joint>,
    ) -> (Lsn, Option<VersionVector>) {
        commit.header.clear();
        header.encode(&mut commit.header);
        let history = &commit.history;
        let lsn = commit.frame.append_part(
            joint,
            [&commit.header, effects],
            &history.origins,
            &history.vv,
        );
        let has_marks = !header.closes.is_empty() || !header.merge_step.is_empty();
        self.point.note_record(lsn, effects, has_marks);
        let vector = match commit.history.context(header) {
            Context::Everything => None,
            Context::Of { vector, .. } => Some(vector.clone()),
        };
        commit.history.note(header);
        if vector.is_some() && !effects.is_empty() {
            self.concurrent.fetch_add(1, Ordering::Relaxed);
        }
        (lsn, vector)
    }

    /// Handles a record that is in the log, and whose effects have failed.
    pub(super) fn note_failure(&self, error: &StoreError) {
        // An invalid record is the sender's fault and has changed nothing.
        if matches!(error, StoreError::Tree(_)) {
            self.poison(error);
        }
    }

    /// Passes the result of a search for conflicts to the journal.
    #[inline]
    pub(crate) fn note_found(&self, found: Found) {
        self.options.conflicts.note_found(found);
    }

    /// Raises the flags for the work that follows from applied records.
    pub(super) fn note_applied(&self, guards: &Guards<'_>, awaited: Awaited) {
        if guards.stripes().any(|stripe| stripe.interests.has_ready()) {
            self.cells.has_ready.store(true, Ordering::Release);
        }
        self.has_news.store(true, Ordering::Release);
        if awaited.has_watermarks {
            self.owes_heartbeat.store(true, Ordering::Release);
        }
        if awaited.has_takeover {
            self.owes_confirmation.store(true, Ordering::Release);
        }
    }

    /// Whether a record has removed contributions to counters since the last call. Its writer keeps them until a local
    /// record shows that the removal was seen.
    pub fn take_owed_heartbeat(&self) -> bool {
        self.owes_heartbeat.swap(false, Ordering::AcqRel)
    }
}

/// A received record, by the local indexes of origins.
pub(super) struct Decoded<'r> {
    database: &'r Database,
    header: RecordHeader,
    effects: &'r [u8],
    survey: Option<Survey>,
}

impl<'r> Decoded<'r> {
    #[inline]
    pub(super) fn lock(self) -> Result<Received<'r>, StoreError> {
        let (mut guards, awaited) = lock_effects(&self.database.cells, self.effects)?;
        if let Some(survey) = self.survey {
            survey.finish(self.database, &mut guards);
        }
        Ok(Received {
            database: self.database,
            header: self.header,
            effects: self.effects,
            guards,
            awaited,
        })
    }
}

/// A received record whose keys are locked.
pub(super) struct Received<'r> {
    pub(super) database: &'r Database,
    pub(super) header: RecordHeader,
    effects: &'r [u8],
    guards: Guards<'r>,
    awaited: Awaited,
}

/// A received record that is in the log, and whose effects are not applied yet.
pub(super) struct Logged {
    lsn: Lsn,
    /// Its context, if it is concurrent with other records.
    vector: Option<VersionVector>,
    /// The records held before it, if it copies a key.
    seen: Option<VersionVector>,
}

impl Received<'_> {
    fn dot(&self) -> Dot {
        Dot {
            origin: self.header.origin,
            sequence: self.header.sequence,
        }
    }

    /// Returns whether the record is new, or fails if it cannot follow those that are held.
    #[inline]
    pub(super) fn admit(&self, commit: &mut Commit) -> Result<bool, StoreError> {
        if commit.history.admit(&self.header, commit.own)? == Admission::Skip {
            return Ok(false);
        }
        let has_state =
            || !self.database.is_resyncing() && is_at_writer_state(&commit.history, &self.header);
        if has_copies(self.effects) && !has_state() {
            return Err(StoreError::NeedsState);
        }
        Ok(true)
    }

    /// Appends the record to the log, unless it is held already.
    #[inline]
    pub(super) fn log(
        &self,
        joint: Option<&Joint>,
        admitted: &mut dyn FnMut(Dot),
    ) -> Result<Option<Logged>, StoreError> {
        let (database, header) = (self.database, &self.header);
        let commit = &mut *database.commit.lock();
        admitted(self.dot());
        if !self.admit(commit)? {
            return Ok(None);
        }
        let seen = has_copies(self.effects).then(|| commit.history.vv.clone());
        let (lsn, vector) = database.log_admitted(commit, header, self.effects, joint);
        if mark::carries_swap(&header.closes) {
            database.note_numbering(commit);
        }
        Ok(Some(Logged { lsn, vector, seen }))
    }

    #[inline]
    pub(super) fn apply(&mut self, logged: Option<Logged>) -> Result<Applied, StoreError> {
        let Some(Logged { lsn, vector, seen }) = logged else {
            return Ok(Applied::Skipped(self.dot()));
        };
        let database = self.database;
        let record = RecordInfo::new(&self.header, vector.as_ref());
        let fresh = &mut || database.fresh_tree();
        let mut found = Found::new(database.number);
        let search = vector.is_some().then_some(ConflictSearch {
            found: &mut found,
            replayed: None,
        });
        let guards = &mut self.guards;
        let applied =
            (database.cells).apply(guards, self.effects, record, seen.as_ref(), fresh, search);
        let old = applied.inspect_err(|error| database.note_failure(error))?;
        // The stripes are still locked, so no checkpoint can contain the record before the journal has its conflicts.
        database.note_found(found);
        if let Some(old) = old {
            database.retire(old);
        }
        database.note_applied(&self.guards, self.awaited);
        Ok(Applied::Applied(self.dot(), lsn))
    }

    /// Releases the keys, and then announces a swap that the record has brought.
    #[inline]
    pub(super) fn unlock(self) {
        drop(self.guards);
        if mark::carries_swap(&self.header.closes) {
            self.database.announce_numbering();
        }
    }
}

/// Whether this database holds exactly the records that the writer of an admitted record held, and thus the same data.
pub(crate) fn is_at_writer_state(history: &History, header: &RecordHeader) -> bool {
    !history.vv.has_holes() && matches!(history.context(header), Context::Everything)
}

/// The reasons for which the writer of a record waits until others have observed it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Awaited {
    has_watermarks: bool,
    has_takeover: bool,
}

impl Awaited {
    /// Adds the reasons in an effect. Fails if its watermarks are invalid.
    #[inline]
    pub(super) fn add(&mut self, effect: &Effect<'_>) -> Result<(), DecodeError> {
        self.has_takeover |= is_takeover(effect);
        self.has_watermarks |= !effect.watermarks().is_empty();
        effect.watermarks().for_each(|_, _, _| {})
    }

    pub(super) fn join(self, other: Self) -> Self {
        Self {
            has_watermarks: self.has_watermarks || other.has_watermarks,
            has_takeover: self.has_takeover || other.has_takeover,
        }
    }
}

/// Locks the keys of these effects. Fails for an invalid effect or an unreadable key, before anything is changed.
pub(crate) fn lock_effects<'c>(
    cells: &'c crate::cells::Cells,
    effects: &[u8],
) -> Result<(Guards<'c>, Awaited), StoreError> {
    let mut reader = EffectReader::new(effects);
    let mut keys: smallvec::SmallVec<&[u8], 4> = smallvec::SmallVec::new();
    let mut whole = false;
    let mut awaited = Awaited::default();
    let mut only_replaces = true;
    while let Some(effect) = reader.next_effect()? {
        only_replaces &= is_replacement(&effect);
        awaited.add(&effect)?;
        if let Effect::Copy { source, .. } = effect {
            keys.push(source);
        }
        match effect.key() {
            Some(key) if keys.last() != Some(&key) => keys.push(key),
            Some(_) => {}
            None => whole = true,
        }
    }
    let mut guards = match keys.as_slice() {
        _ if whole => {
            let mut guards = cells.lock_all();
            cells.load_first(&mut guards, keys.iter().map(|key| (hash_key(key), *key)))?;
            guards
        }
        [key] if only_replaces => {
            let hash = hash_key(key);
            cells.lock_to_replace(hash, key)?.widen(hash)
        }
        [key] => cells.lock_one(hash_key(key), key)?,
        _ => cells.lock_keys(keys.iter().copied())?.0,
    };
    if guards.is_partial {
        cells.prepare_partial(&mut guards, effects)?;
    }
    Ok((guards, awaited))
}
