//! The functions, users, scripts and settings that all shards have in common, and how two copies of them merge.
//!
//! Each kind is a hash in the system database. One more hash has a *stamp* for each name: the time of its last change,
//! and a hash of the value, which is empty after a removal. The later stamp wins. A value that does not match its
//! stamp was changed in this shard, so commands need not write stamps, and a crash cannot lose one.

use crate::auth::users;
use crate::state::functions;
use crate::state::sharing::{Edit, Fields};
use std::collections::BTreeSet;
use tandem_merge::{Draft, Kind, Stamp};
use tandem_proto::Value;
use tandem_proto::reply::Reply;
use tandem_script::digest;
use tandem_store::hash::hash_key;

/// The hashes, in the order of a reply. Earlier releases have only the first two.
pub(super) const KEYS: [&[u8]; 5] = [
    functions::KEY,
    users::KEY,
    b"scripts",
    b"settings",
    b"stamps",
];
pub(super) const LIBRARIES: usize = 0;
const USERS: usize = 1;
pub(super) const SCRIPTS: usize = 2;
pub(super) const SETTINGS: usize = 3;
const STAMPS: usize = 4;
/// Number of removals that are remembered. A shard that was away for more of them brings those definitions back.
const REMOVALS_MAX: usize = 10_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Definitions(pub(super) [Fields; KEYS.len()]);

fn field(kind: usize, name: &[u8]) -> Vec<u8> {
    [&[kind as u8], name].concat()
}

/// Returns the kind and the name of a field of the stamps.
fn subject(field: &[u8]) -> Option<(usize, &[u8])> {
    let (kind, name) = field.split_first()?;
    Some((usize::from(*kind), name)).filter(|(kind, _)| *kind < STAMPS)
}

fn split(stamp: &[u8]) -> (Stamp, &[u8]) {
    let parts = stamp.split_first_chunk();
    parts.map_or((0, &[]), |(time, digest)| {
        (Stamp::from_be_bytes(*time), digest)
    })
}

impl Definitions {
    pub(super) fn read(draft: &Draft<'_>) -> Self {
        Self(KEYS.map(|key| {
            let fields = draft.elements(key, Kind::Hash);
            fields
                .map(|(name, value)| (name.to_vec(), value.into_owned()))
                .collect()
        }))
    }

    /// Writes the differences from `old`.
    pub(super) fn write(&self, old: &Self, draft: &mut Draft<'_>) {
        for ((key, new), old) in KEYS.into_iter().zip(&self.0).zip(&old.0) {
            for name in old.keys().filter(|name| !new.contains_key(*name)) {
                draft.remove(key, Kind::Hash, name);
            }
            for (name, value) in new
                .iter()
                .filter(|(name, value)| old.get(*name) != Some(value))
            {
                draft.put(key, Kind::Hash, name, value);
            }
        }
    }

    pub(super) fn encode(&self, reply: &mut Reply<'_>) {
        reply.array(KEYS.len());
        for fields in &self.0 {
            reply.array(2 * fields.len());
            for (name, value) in fields {
                reply.bulk(name);
                reply.bulk(value);
            }
        }
    }

    pub(super) fn decode(reply: &Value) -> Option<Self> {
        let (mut all, bytes) = (Self::default(), |word: &Value| {
            word.as_bytes().map(<[u8]>::to_vec)
        });
        for (fields, words) in all.0.iter_mut().zip(reply.as_elements()?) {
            let pairs = words.as_elements()?.chunks_exact(2);
            *fields = pairs
                .map(|it| bytes(&it[0]).zip(bytes(&it[1])))
                .collect::<Option<_>>()?;
        }
        Some(all)
    }

    /// Whether they are those of a release that shares them.
    pub(super) fn are_stamped(&self) -> bool {
        !self.0[STAMPS].is_empty()
    }

    pub(super) fn digest(&self) -> String {
        let all = self.0[STAMPS]
            .iter()
            .flat_map(|(field, stamp)| [digest(field), digest(stamp)]);
        digest(&all.flatten().collect::<Vec<_>>())
            .escape_ascii()
            .to_string()
    }

    /// Replaces the libraries and users with those of an earlier release.
    pub(super) fn mirror(&mut self, theirs: &Self) {
        self.0[..=USERS].clone_from_slice(&theirs.0[..=USERS]);
    }

    /// Applies edits, and stamps them and all other local changes.
    pub(super) fn stamp(&mut self, edits: Vec<Edit>, now: Stamp) {
        let mut changed = BTreeSet::new();
        for edit in edits {
            let (kind, name, value) = match edit {
                Edit::Script(body) => (SCRIPTS, digest(&body).to_vec(), body),
                Edit::Setting(key, value) => (SETTINGS, key.into(), value.into()),
                Edit::ScriptFlush => {
                    self.0[SCRIPTS].clear();
                    continue;
                }
                Edit::Library(name) => {
                    changed.insert(field(LIBRARIES, name.as_bytes()));
                    continue;
                }
            };
            changed.insert(field(kind, &name));
            self.0[kind].insert(name, value);
        }
        let present =
            (0..STAMPS).flat_map(|kind| self.0[kind].keys().map(move |name| field(kind, name)));
        let fields: Vec<Vec<u8>> = present.chain(self.0[STAMPS].keys().cloned()).collect();
        for field in fields {
            let value = subject(&field).and_then(|(kind, name)| self.0[kind].get(name));
            let actual = value.map_or_else(Vec::new, |value| hash_key(value).to_be_bytes().into());
            let (time, stamped) = split(self.0[STAMPS].get(&field).map_or(&[], Vec::as_slice));
            if changed.remove(&field) || stamped != actual {
                let time = now.max(time.saturating_add(1)).to_be_bytes();
                self.0[STAMPS].insert(field, [&time[..], &actual].concat());
            }
        }
        // The empty field shows that there are stamps.
        self.0[STAMPS].entry(Vec::new()).or_default();
        self.forget_removals();
    }

    /// Takes over each definition whose stamp is later there. Returns the names of the libraries that have changed.
    pub(super) fn merge(&mut self, theirs: &Self) -> Vec<Vec<u8>> {
        let mut libraries = Vec::new();
        for (field, stamp) in &theirs.0[STAMPS] {
            let Some((kind, name)) =
                subject(field).filter(|_| Some(stamp) > self.0[STAMPS].get(field))
            else {
                continue;
            };
            self.0[STAMPS].insert(field.clone(), stamp.clone());
            let value = theirs.0[kind].get(name);
            let old = match value {
                Some(value) => self.0[kind].insert(name.to_vec(), value.clone()),
                None => self.0[kind].remove(name),
            };
            libraries.extend((kind == LIBRARIES && old.as_ref() != value).then(|| name.to_vec()));
        }
        self.forget_removals();
        libraries
    }

    /// Leaves out what the others have.
    pub(super) fn without(mut self, theirs: &Self) -> Self {
        let [kinds @ .., stamps] = &mut self.0;
        stamps.retain(|field, stamp| Some(&*stamp) > theirs.0[STAMPS].get(field));
        for (kind, fields) in kinds.iter_mut().enumerate() {
            fields.retain(|name, _| stamps.contains_key(&field(kind, name)));
        }
        self
    }

    fn forget_removals(&mut self) {
        let all = self.0[STAMPS]
            .iter()
            .filter(|(field, stamp)| !field.is_empty() && split(stamp).1.is_empty());
        let mut removals: Vec<_> = all
            .map(|(field, stamp)| (split(stamp).0, field.clone()))
            .collect();
        removals.sort_unstable();
        for (_, field) in removals.iter().rev().skip(REMOVALS_MAX) {
            self.0[STAMPS].remove(field);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_converge_on_the_last_change_of_each_name_in_any_order_of_merges() {
        for seed in 0..200 {
            let (mut random, mut expected) = (fastrand::Rng::with_seed(seed), Fields::new());
            let mut shards = vec![Definitions::default(); 3];
            for now in 1..60 {
                let (at, name) = (random.usize(..3), vec![random.u8(..4)]);
                let other = shards[random.usize(..3)].clone();
                match random.u8(..3) {
                    0 => drop(shards[at].merge(&other)),
                    1 if shards[at].0[USERS].remove(&name).is_some() => {
                        drop(expected.remove(&name));
                    }
                    _ => {
                        expected.insert(name.clone(), vec![now as u8]);
                        shards[at].0[USERS].insert(name, vec![now as u8]);
                    }
                }
                shards[at].stamp(Vec::new(), now);
            }
            for (to, from) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
                let other = shards[from].clone();
                shards[to].merge(&other);
            }
            for shard in &shards {
                assert_eq!(
                    (&shard.0[USERS], shard.digest()),
                    (&expected, shards[0].digest()),
                    "seed {seed}"
                );
            }
        }
    }

    #[test]
    fn the_stamps_of_removed_definitions_are_bounded() {
        let mut all = Definitions::default();
        let scripts = (0..REMOVALS_MAX + 50).map(|number| Edit::Script(number.to_string().into()));
        all.stamp(scripts.collect(), 1);
        all.stamp(vec![Edit::ScriptFlush], 2);
        assert_eq!(all.0[STAMPS].len(), REMOVALS_MAX + 1);
    }
}
