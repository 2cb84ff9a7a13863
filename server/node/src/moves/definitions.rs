//! The functions, users, scripts and settings that all shards have in common, and how two copies of them merge.
//!
//! Each kind is a hash in the system database. One more hash has a *stamp* for each name: its version, and a hash of
//! the value, which is empty after a removal. The greater version wins. A value that does not match its stamp was
//! changed in this shard, so commands need not write stamps, and a crash cannot lose one. Concurrent edits of a user
//! are [merged](crate::auth::version), and the result gets a version above both.

use crate::auth::hashes;
use crate::auth::version::merge_copies;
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
    hashes::USERS,
    b"scripts",
    b"settings",
    b"stamps",
];
const LIBRARIES: usize = 0;
const USERS: usize = 1;
pub(super) const SCRIPTS: usize = 2;
const SETTINGS: usize = 3;
const STAMPS: usize = 4;
/// Number of removals of each kind that are remembered, besides others of the same time as the oldest.
/// A shard that was away for more of them brings those definitions back.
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

/// How often a user was created or deleted, and the time of the last change. The count comes first, so that a deletion
/// wins over a later edit in a shard that has not heard of it.
type Version = (u64, Stamp);

fn split(stamp: &[u8]) -> (Version, &[u8]) {
    stamp
        .split_first_chunk()
        .map_or(((0, 0), &[]), |(version, digest)| {
            let version = u128::from_be_bytes(*version);
            (((version >> 64) as u64, version as Stamp), digest)
        })
}

fn stamp_of((lives, time): Version, digest: &[u8]) -> Vec<u8> {
    [&lives.to_be_bytes()[..], &time.to_be_bytes(), digest].concat()
}

impl Definitions {
    pub(super) fn read(draft: &Draft<'_>) -> Self {
        Self(KEYS.map(|key| {
            if key == hashes::USERS {
                return hashes::read_all(draft);
            }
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
            match edit {
                // Clients load known scripts all the time, which must not count as a change.
                Edit::Script(body) => drop(self.0[SCRIPTS].insert(digest(&body).to_vec(), body)),
                Edit::ScriptFlush => self.0[SCRIPTS].clear(),
                Edit::Setting(key, value) => {
                    changed.insert(field(SETTINGS, key.as_bytes()));
                    self.0[SETTINGS].insert(key.into(), value.into());
                }
                Edit::Library(name) => drop(changed.insert(field(LIBRARIES, name.as_bytes()))),
            }
        }
        let present =
            (0..STAMPS).flat_map(|kind| self.0[kind].keys().map(move |name| field(kind, name)));
        let fields: Vec<Vec<u8>> = present.chain(self.0[STAMPS].keys().cloned()).collect();
        for field in fields {
            let value = subject(&field).and_then(|(kind, name)| self.0[kind].get(name));
            let actual = value.map_or_else(Vec::new, |value| hash_key(value).to_be_bytes().into());
            let ((lives, time), stamped) =
                split(self.0[STAMPS].get(&field).map_or(&[], Vec::as_slice));
            if changed.remove(&field) || stamped != actual {
                let time = now.max(time.saturating_add(1));
                let is_user = subject(&field).is_some_and(|(kind, _)| kind == USERS);
                let lives = lives
                    .saturating_add((is_user && stamped.is_empty() != actual.is_empty()).into());
                self.0[STAMPS].insert(field, stamp_of((lives, time), &actual));
            }
        }
        // The empty field shows that there are stamps.
        self.0[STAMPS].entry(Vec::new()).or_default();
        self.forget_removals();
    }

    /// Takes over each definition whose stamp is greater there, and merges concurrent edits of users. Returns the
    /// libraries and users that have changed.
    pub(super) fn merge(&mut self, theirs: &Self) -> Vec<(&'static [u8], Vec<u8>)> {
        let mut changed = Vec::new();
        for (field, stamp) in &theirs.0[STAMPS] {
            let Some((kind, name)) = subject(field) else {
                continue;
            };
            let merged = if kind == USERS {
                self.merge_user(theirs, name)
            } else {
                None
            };
            let (stamp, value) = match &merged {
                Some((stamp, user)) => (stamp, Some(user)),
                None => (stamp, theirs.0[kind].get(name)),
            };
            if Some(stamp) <= self.0[STAMPS].get(field) {
                continue;
            }
            self.0[STAMPS].insert(field.clone(), stamp.clone());
            let old = match value {
                Some(value) => self.0[kind].insert(name.to_vec(), value.clone()),
                None => self.0[kind].remove(name),
            };
            changed.extend(
                (kind <= USERS && old.as_ref() != value).then(|| (KEYS[kind], name.to_vec())),
            );
        }
        self.forget_removals();
        changed
    }

    /// Returns a new stamp and the merged user, unless the copy with the greater stamp is the result.
    fn merge_user(&self, theirs: &Self, name: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
        let field = field(USERS, name);
        let own = (self.0[STAMPS].get(&field)?, self.0[USERS].get(name)?);
        let other = (theirs.0[STAMPS].get(&field)?, theirs.0[USERS].get(name)?);
        let (earlier_stamp, earlier) = own.min(other);
        let (later_stamp, later) = own.max(other);
        let ((earlier_lives, _), _) = split(earlier_stamp);
        let ((lives, time), _) = split(later_stamp);
        if earlier == later || earlier_lives != lives {
            return None;
        }
        let merged = merge_copies(earlier, later).filter(|merged| merged != later)?;
        let version = (lives, time.saturating_add(1));
        Some((stamp_of(version, &hash_key(&merged).to_be_bytes()), merged))
    }

    /// Returns a setting, and the time of its last change.
    pub(super) fn setting(&self, key: &str) -> Option<(String, Stamp)> {
        let value = String::from_utf8_lossy(self.0[SETTINGS].get(key.as_bytes())?);
        let ((_, time), _) = split(self.0[STAMPS].get(&field(SETTINGS, key.as_bytes()))?);
        Some((value.into_owned(), time))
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
        for kind in 0..STAMPS as u8 {
            let removed_at = |field: &[u8], stamp: &[u8]| {
                let ((_, time), digest) = split(stamp);
                (field.first() == Some(&kind) && digest.is_empty()).then_some(time)
            };
            let all = self.0[STAMPS].iter();
            let mut times: Vec<_> = all
                .filter_map(|(field, stamp)| removed_at(field, stamp))
                .collect();
            if let Some(surplus) = times.len().checked_sub(REMOVALS_MAX) {
                let oldest = *times.select_nth_unstable(surplus).1;
                self.0[STAMPS].retain(|field, stamp| {
                    removed_at(field, stamp).is_none_or(|time| time >= oldest)
                });
            }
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
                    1 if shards[at].0[LIBRARIES].remove(&name).is_some() => {
                        drop(expected.remove(&name));
                    }
                    _ => {
                        expected.insert(name.clone(), vec![now as u8]);
                        shards[at].0[LIBRARIES].insert(name, vec![now as u8]);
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
                    (&shard.0[LIBRARIES], shard.digest()),
                    (&expected, shards[0].digest()),
                    "seed {seed}"
                );
            }
        }
    }

    #[test]
    fn a_deleted_user_survives_neither_a_stale_edit_nor_many_other_removals() {
        let scripts = |prefix: u8| {
            (0..REMOVALS_MAX + 50).map(move |it| Edit::Script(format!("{prefix}-{it}").into()))
        };
        let mut one = Definitions::default();
        one.0[USERS].insert(b"bob".into(), b"old".into());
        one.stamp(scripts(0).collect(), 1);
        let mut stale = one.clone();
        one.0[USERS].clear();
        one.stamp(vec![Edit::ScriptFlush], 2);
        stale.0[USERS].insert(b"bob".into(), b"edited".into());
        stale.stamp(Vec::new(), 3);
        one.merge(&stale);
        assert!(one.0[USERS].is_empty() && one.0[SCRIPTS].is_empty());

        one.stamp(scripts(1).collect(), 4);
        let before = one.digest();
        one.stamp(scripts(1).take(1).collect(), 5);
        assert_eq!(one.digest(), before, "a known script is no change");
        one.stamp(vec![Edit::ScriptFlush], 6);
        assert_eq!(one.0[STAMPS].len(), REMOVALS_MAX + 52);
    }
}
