//! Records of others: admitted by the history, applied, and appended to the own log.

use super::Database;
use super::survey::Survey;
use crate::cells::Guards;
use crate::error::StoreError;
use crate::hash::hash_key;
use crate::record_info::RecordInfo;
use std::sync::atomic::Ordering;
use tandem_merge::codec::DecodeError;
use tandem_merge::effect::{has_copies, is_flush};
use tandem_merge::history::Admission;
use tandem_merge::{
    Context, Dot, Effect, EffectReader, History, Origin, OriginIndex, RecordHeader, Row,
    VersionVector,
};

/// Maps a link's origin numbers to this database's.
#[derive(Debug, Clone, Default)]
pub struct OriginMap {
    to: Vec<OriginIndex>,
}

impl OriginMap {
    /// A map that changes nothing: for records of the own log.
    pub fn identity(count: usize) -> Self {
        Self {
            to: (0..count).map(|at| OriginIndex(at as u32)).collect(),
        }
    }

    /// Own number of the link's `index`; `None` when the link never announced it.
    pub fn get(&self, index: OriginIndex) -> Option<OriginIndex> {
        self.to.get(index.at()).copied()
    }

    /// How many origins the link has announced.
    pub fn len(&self) -> usize {
        self.to.len()
    }

    /// Whether none was announced.
    pub fn is_empty(&self) -> bool {
        self.to.is_empty()
    }

    /// Carries a header over; an unannounced origin is an error.
    pub fn header(&self, mut header: RecordHeader) -> Result<RecordHeader, DecodeError> {
        let unknown = DecodeError {
            what: "announced origin",
            offset: 0,
        };
        header.origin = self.get(header.origin).ok_or(unknown)?;
        for (origin, _) in &mut header.gains {
            *origin = self.get(*origin).ok_or(unknown)?;
        }
        Ok(header)
    }

    /// Carries the rows of a version vector over; those of unannounced origins are an error.
    pub fn vector<'r>(
        &self,
        rows: impl Iterator<Item = (OriginIndex, &'r Row)>,
    ) -> Result<VersionVector, DecodeError> {
        let unknown = DecodeError {
            what: "announced origin",
            offset: 0,
        };
        let mut out = VersionVector::new();
        for (origin, row) in rows {
            out.set_row(self.get(origin).ok_or(unknown)?, row.clone());
        }
        Ok(out)
    }
}

/// Result of applying a received record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Applied {
    /// It was held already.
    Skipped(Dot),
    /// It was applied and stands in the log up to this lsn.
    Applied(Dot, u64),
}

impl Database {
    /// Announces an origin of a link's table: its number there is the count so far.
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

    /// Applies one record as it came from a link whose origins are mapped by `map`. `admitted` runs under the commit
    /// lock before the record can be shipped on: it raises this instance's view of the peer that sent it, so that
    /// nothing is echoed.
    pub fn apply(
        &self,
        record: &[u8],
        map: &OriginMap,
        admitted: &mut dyn FnMut(Dot),
    ) -> Result<Applied, StoreError> {
        let (header, effects) = RecordHeader::decode(record)?;
        let header = map.header(header)?;
        let dot = Dot {
            origin: header.origin,
            sequence: header.sequence,
        };
        self.log.check()?;
        let survey = is_flush(effects)
            .then(|| Survey::for_record(self, &header))
            .flatten();
        let (mut guards, has_watermarks) = lock_effects(&self.cells, effects)?;
        if let Some(survey) = survey {
            survey.finish(self, &mut guards);
        }
        let mut encoded = Vec::with_capacity(64);
        let mut guard = self.commit.lock();
        let commit = &mut *guard;
        let own = commit.own;
        admitted(dot);
        if commit.history.admit(&header, own)? == Admission::Skip {
            return Ok(Applied::Skipped(dot));
        }
        let seen = has_copies(effects).then(|| commit.history.vv.clone());
        if seen.is_some() && (self.is_resyncing() || !is_at_writer_state(&commit.history, &header))
        {
            return Err(StoreError::NeedsState);
        }
        header.encode(&mut encoded);
        let history = &commit.history;
        let lsn = commit
            .frame
            .append([&encoded, effects], &history.origins, &history.vv);
        let vector = match commit.history.context(&header) {
            Context::Everything => None,
            Context::Of { vector, .. } => Some(vector.clone()),
        };
        commit.history.note(&header);
        debug_assert!(
            commit.history.vv.covers(dot),
            "a logged record counts as held"
        );
        drop(guard);
        if vector.is_some() && !effects.is_empty() {
            self.concurrent.fetch_add(1, Ordering::Relaxed);
        }
        let record = RecordInfo::new(&header, vector.as_ref());
        let fresh = &mut || self.fresh_tree();
        let applied = self
            .cells
            .apply(&mut guards, effects, record, seen.as_ref(), fresh);
        let old = applied.inspect_err(|error| {
            // An invalid record is the sender's fault and has changed nothing.
            if matches!(error, StoreError::Tree(_)) {
                self.poison(error);
            }
        })?;
        if let Some(old) = old {
            self.retire(old);
        }
        if guards.shards().any(|shard| shard.interests.has_ready()) {
            self.cells.has_ready.store(true, Ordering::Release);
        }
        self.has_news.store(true, Ordering::Release);
        if has_watermarks {
            self.owes_sign.store(true, Ordering::Release);
        }
        Ok(Applied::Applied(dot, lsn))
    }

    /// Whether a record came since the last call that removed contributions to counters: its writer
    /// remembers them until the next record of this life shows that it was seen.
    pub fn take_owed_sign(&self) -> bool {
        self.owes_sign.swap(false, Ordering::AcqRel)
    }
}

/// Whether exactly the records are held that the writer of an admitted record held, so that the data is the same.
pub(crate) fn is_at_writer_state(history: &History, header: &RecordHeader) -> bool {
    !history.vv.has_holes() && matches!(history.context(header), Context::Everything)
}

/// Locks and loads what these effects touch, and tells whether any has watermarks. A bad effect is
/// found here, before anything is changed.
pub(crate) fn lock_effects<'c>(
    cells: &'c crate::cells::Cells,
    effects: &[u8],
) -> Result<(Guards<'c>, bool), StoreError> {
    let mut reader = EffectReader::new(effects);
    let mut keys: smallvec::SmallVec<[&[u8]; 4]> = smallvec::SmallVec::new();
    let (mut whole, mut has_watermarks) = (false, false);
    while let Some(effect) = reader.next_effect()? {
        has_watermarks |= !effect.watermarks().is_empty();
        effect.watermarks().for_each(|_, _, _| {})?;
        if let Effect::Copy { source, .. } = effect {
            keys.push(source);
        }
        match effect.key() {
            Some(key) if keys.last() != Some(&key) => keys.push(key),
            Some(_) => {}
            None => whole = true,
        }
    }
    if whole {
        let mut guards = cells.lock_all();
        for key in keys {
            cells.load_into(&mut guards, key)?;
        }
        return Ok((guards, has_watermarks));
    }
    let guards = match keys.as_slice() {
        [key] => cells.lock_one(hash_key(key), key)?,
        _ => cells.lock_keys(keys.into_iter())?,
    };
    Ok((guards, has_watermarks))
}
