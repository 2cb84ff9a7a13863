//! What has happened to chosen keys of a stripe since their reader last asked. Each kind has one reader.

use std::collections::{BTreeSet, HashSet};
use tandem_merge::{CellId, Effect, EffectReader, Kind};

/// Number of written fields of one hash that are listed.
const FIELDS_MAX: usize = 1_024;

/// The fields of hashes that were written.
#[derive(Debug, Default)]
pub(crate) struct WrittenFields {
    /// The hash of each key, and its fields. A key is dropped by any change that the list cannot describe.
    keys: Vec<(u64, BTreeSet<Vec<u8>>)>,
}

impl WrittenFields {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the fields since the last call, if nothing else has changed.
    pub(crate) fn take(&mut self, hash: u64) -> Option<BTreeSet<Vec<u8>>> {
        let known = self.keys.iter_mut().find(|(of, _)| *of == hash);
        let fields = known.map(|(_, fields)| std::mem::take(fields));
        if fields.is_none() {
            self.keys.push((hash, BTreeSet::new()));
        }
        fields
    }

    /// Notes an effect, and the further ones on its key, which may be applied with it.
    #[cold]
    pub(crate) fn note(&mut self, hash: u64, effect: &Effect<'_>, rest: &EffectReader<'_>) {
        self.keys
            .retain_mut(|(of, fields)| *of != hash || list(fields, *effect, rest.clone()));
    }
}

/// Adds the fields of the effects on one key. Returns false if there are too many, or an effect removes anything.
fn list<'e>(
    fields: &mut BTreeSet<Vec<u8>>,
    mut effect: Effect<'e>,
    mut rest: EffectReader<'e>,
) -> bool {
    while let Effect::Put { cell, .. } = effect
        && fields.len() < FIELDS_MAX
    {
        if let CellId::Element(Kind::Hash, name) = cell
            && !fields.contains(name)
        {
            fields.insert(name.to_vec());
        }
        if !rest.has_more_on_key() {
            return true;
        }
        let Ok(Some(next)) = rest.next_effect() else {
            break;
        };
        effect = next;
    }
    false
}

/// How the life of a key has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// It was removed. It may have been created again since.
    Removed,
    /// It has expired, or all data was replaced. Only a lookup tells whether it is gone.
    Possible,
}

/// The ends of keys. Unlike a watch, this costs other writes nothing.
#[derive(Debug, Default)]
pub(crate) struct Ends {
    /// Hashes of the keys whose next end is noted.
    pub(crate) awaited: HashSet<u64>,
    pub(crate) noted: Vec<(u64, End)>,
}

impl Ends {
    #[inline]
    pub(crate) fn note(&mut self, hash: u64, end: End) {
        if !self.awaited.is_empty() && self.awaited.remove(&hash) {
            self.noted.push((hash, end));
        }
    }

    pub(crate) fn note_all(&mut self, end: End) {
        self.noted.extend(self.awaited.drain().map(|it| (it, end)));
    }
}
