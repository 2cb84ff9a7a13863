//! Saves the keys that this group has renewed from a removal by expiry (merge-model.md, rule 11).
//!
//! A master that has missed the renewal takes the key for expired, and a client's write there begins by removing the old
//! content. That master no longer has the content, so the renewing one writes it again before it applies the removal.

use super::{Database, OriginMap};
use crate::error::StoreError;
use tandem_merge::{
    CellId, Concurrency, Dot, Effect, EffectReader, Kind, Object, Objects as _, RecordHeader,
    Stamp, VersionVector,
};

/// A received record that removes the expired content of a key.
struct Expiry<'r> {
    key: &'r [u8],
    /// The deadline that has passed for its writer.
    end: Stamp,
    context: &'r VersionVector,
    effects: &'r [u8],
}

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
        let mut reader = EffectReader::new(effects);
        let mut expired = Vec::new();
        while let Some(effect) = reader.next_effect()? {
            if let Effect::Expire { key, end, .. } = effect {
                expired.push((key, end));
            }
        }
        if expired.is_empty() || self.check_open().is_err() {
            return Ok(());
        }
        let header = map.header(header)?;
        let Some(context) = self.commit().history.context_if_next(&header) else {
            return Ok(());
        };
        for (key, end) in expired {
            let expiry = Expiry {
                key,
                end,
                context: &context,
                effects,
            };
            self.write_again_if_renewed(&expiry, now)?;
        }
        Ok(())
    }

    fn write_again_if_renewed(&self, expiry: &Expiry<'_>, now: Stamp) -> Result<(), StoreError> {
        let mut locked = self.lock_one(expiry.key, now)?;
        let Some(own) = locked.own() else {
            return Ok(());
        };
        let now = locked.now();
        let is_renewed = locked.read(|view| {
            let group_of = |index| view.origins().origin(index).map(|it| it.server_id);
            let is_own = |dot: Dot| group_of(dot.origin) == group_of(own);
            let object = view.object(expiry.key);
            object.is_some_and(|object| expiry.undoes_renewal(object, now, is_own))
        })?;
        if !is_renewed {
            return Ok(());
        }
        let newer = expiry.written_elements()?;
        let (is_written, effects) = locked.draft(|draft| {
            draft.set_concurrency(Concurrency::Always);
            let is_written = draft.rewrite(expiry.key);
            // The old values would win against these, because they get the later timestamp.
            for (kind, name) in newer {
                draft.remove(expiry.key, kind, name);
            }
            is_written
        })?;
        if is_written {
            locked.commit(&effects)?;
        } else {
            tracing::warn!(
                database = self.number.0,
                "a renewed key is too large to be written again; another master has replaced it as expired"
            );
        }
        Ok(())
    }
}

impl<'r> Expiry<'r> {
    /// Whether it would remove visible content, because its writer has missed a renewal for which `is_own` holds.
    fn undoes_renewal(&self, object: &Object, now: Stamp, is_own: impl Fn(Dot) -> bool) -> bool {
        let is_missed = |dot: Dot| is_own(dot) && !self.context.covers(dot);
        object.hidden_upto(now) == 0
            && object.creations().any(|dot| self.context.covers(dot))
            && object.renewals(self.end).any(is_missed)
    }

    /// Returns the named elements to which the record gives a new value.
    fn written_elements(&self) -> Result<Vec<(Kind, &'r [u8])>, StoreError> {
        let mut reader = EffectReader::new(self.effects);
        let mut elements = Vec::new();
        while let Some(effect) = reader.next_effect()? {
            if let Effect::Put { key, cell, .. } = effect
                && key == self.key
                && let CellId::Element(kind @ (Kind::Hash | Kind::Zset), name) = cell
            {
                elements.push((kind, name));
            }
        }
        Ok(elements)
    }
}
