//! Saves the keys that this group has renewed from a removal by expiry (merge-model.md, rule 11).

use super::{Database, OriginMap};
use crate::error::StoreError;
use tandem_merge::{
    Author, CellId, Concurrency, Effect, EffectReader, EffectWriter, Kind, Lapse, Object,
    Objects as _, RecordHeader, Stamp, VersionVector,
};

impl Database {
    /// Writes again each key that this group has renewed, and that a received record is about to remove as expired.
    /// Does nothing unless the record is the next one of its origin.
    pub fn keep_renewed(
        &self,
        record: &[u8],
        map: &OriginMap,
        now: Stamp,
    ) -> Result<(), StoreError> {
        let (header, effects) = RecordHeader::decode(record)?;
        let lapses = Lapse::in_record(effects, header.stamp)?;
        if lapses.is_empty() {
            return Ok(());
        }
        let header = map.header(header)?;
        let Some(context) = self.commit().history.context_if_next(&header) else {
            return Ok(());
        };
        for (key, lapse) in lapses {
            let is_newer = |name: &[u8]| writes_element(effects, key, name);
            self.write_again(key, lapse, &context, &is_newer, now)?;
        }
        Ok(())
    }

    /// Does the same for a record that arrives with a full resync, whose source had at least the records `seen`.
    pub(crate) fn keep_renewed_from_record(
        &self,
        effects: &[u8],
        seen: &VersionVector,
    ) -> Result<(), StoreError> {
        for (key, lapse) in Lapse::in_record(effects, 0)? {
            let is_newer = |name: &[u8]| writes_element(effects, key, name);
            self.write_again(key, lapse, seen, &is_newer, self.last_known_time())?;
        }
        Ok(())
    }

    /// Does the same for the state of a key in a source with the records `seen`.
    pub(crate) fn keep_renewed_from_state(
        &self,
        theirs: &Object,
        seen: &VersionVector,
    ) -> Result<(), StoreError> {
        if !theirs.has_absence() {
            return Ok(());
        }
        let lapse = Lapse::in_state(theirs, &self.commit().history.vv);
        lapse.map_or(Ok(()), |lapse| {
            self.write_again(
                theirs.key(),
                lapse,
                seen,
                &|_| false,
                self.last_known_time(),
            )
        })
    }

    /// Returns the time of the last local record. A key that has expired since is written again in vain, and stays hidden.
    fn last_known_time(&self) -> Stamp {
        let commit = self.commit();
        let own = commit
            .own()
            .and_then(|own| commit.history.origins.origin(own));
        let is_local = |group| own.is_some_and(|own| own.server_id == group);
        commit.history.latest_stamp(is_local)
    }

    fn write_again(
        &self,
        key: &[u8],
        lapse: Lapse<'_>,
        seen: &VersionVector,
        is_newer: &dyn Fn(&[u8]) -> bool,
        now: Stamp,
    ) -> Result<(), StoreError> {
        if self.own().is_none() || self.check_open().is_err() {
            return Ok(());
        }
        let mut locked = self.lock_one(key, now)?;
        let mut effects = EffectWriter::default();
        loop {
            locked.read(|view| {
                let author = Author {
                    object: view.object(key),
                    now,
                    clock: now,
                    concurrency: Concurrency::Always,
                    own: locked.own(),
                    origins: view.origins(),
                };
                lapse.restore(author, seen, is_newer, &mut effects);
            })?;
            if locked.commit(&effects)?.is_none() {
                return Ok(());
            }
            effects.clear();
        }
    }
}

/// Whether valid effects give a field or a member a new value.
fn writes_element(effects: &[u8], key: &[u8], name: &[u8]) -> bool {
    let mut reader = EffectReader::new(effects);
    let mut all = std::iter::from_fn(|| reader.next_effect().ok().flatten());
    all.any(|effect| {
        matches!(effect, Effect::Put { key: other, cell: CellId::Element(Kind::Hash | Kind::Zset, written), .. }
            if other == key && written == name)
    })
}
