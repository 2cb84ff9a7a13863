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
use tandem_link::duplication::Precedence;
use tandem_merge::Kind::Hash;
use tandem_merge::{Draft, Stamp};
use tandem_proto::Value;
use tandem_proto::reply::Reply;
use tandem_script::digest;
use tandem_store::hash::hash_key;

pub(super) const STAMPS_KEY: &[u8] = b"stamps";

/// The keys of the hashes, in the order of a reply.
pub(super) const KEYS: [&[u8]; 5] = [
    Kind::Library.key(),
    Kind::User.key(),
    Kind::Script.key(),
    Kind::Setting.key(),
    STAMPS_KEY,
];

/// Number of removals of each kind that are remembered, besides others of the same time as the oldest.
/// A shard that was away for more of them brings those definitions back.
const REMOVALS_MAX: usize = 10_000;

/// A kind of definitions. The numbers are stored and sent in the fields of the stamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Library = 0,
    User = 1,
    Script = 2,
    Setting = 3,
}

impl Kind {
    const ALL: [Self; 4] = [Self::Library, Self::User, Self::Script, Self::Setting];

    /// Returns the key of its hash in the system database.
    pub(super) const fn key(self) -> &'static [u8] {
        match self {
            Self::Library => functions::KEY,
            Self::User => hashes::USERS,
            Self::Script => b"scripts",
            Self::Setting => b"settings",
        }
    }

    /// Returns the field that holds the stamp of a definition.
    fn field(self, name: &[u8]) -> Vec<u8> {
        [&[self as u8], name].concat()
    }

    pub(super) fn has_field(self, field: &[u8]) -> bool {
        field.first() == Some(&(self as u8))
    }
}

/// Returns the kind and the name of the definition whose stamp a field holds.
fn subject(field: &[u8]) -> Option<(Kind, &[u8])> {
    let kind = Kind::ALL.into_iter().find(|kind| kind.has_field(field))?;
    Some((kind, &field[1..]))
}

/// The contents of a stamp. Stamps are compared as bytes, which is by these fields in their order.
#[derive(Debug, Clone, Copy, Default)]
struct Version<'a> {
    /// How often a user was created or deleted; 0 for other kinds. It comes first, so that a deletion wins over a later
    /// edit in a shard that has not heard of it.
    lives: u64,
    /// The time of the last change.
    time: Stamp,
    /// A hash of the value; empty after a removal.
    hash: &'a [u8],
}

impl<'a> Version<'a> {
    fn decode(stamp: &'a [u8]) -> Self {
        let Some((numbers, hash)) = stamp.split_first_chunk() else {
            return Self::default();
        };
        let numbers = u128::from_be_bytes(*numbers);
        Self {
            lives: (numbers >> 64) as u64,
            time: numbers as Stamp,
            hash,
        }
    }

    fn encode(self) -> Vec<u8> {
        [
            &self.lives.to_be_bytes()[..],
            &self.time.to_be_bytes(),
            self.hash,
        ]
        .concat()
    }

    fn is_removal(self) -> bool {
        self.hash.is_empty()
    }
}

fn hash_of(value: &[u8]) -> Vec<u8> {
    hash_key(value).to_be_bytes().into()
}

/// One copy of all definitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Definitions {
    pub(super) libraries: Fields,
    pub(super) users: Fields,
    /// The bodies, by digest.
    pub(super) scripts: Fields,
    settings: Fields,
    /// An encoded [`Version`] for each [field](Kind::field), and the empty field, which shows that there are stamps.
    stamps: Fields,
}

impl Definitions {
    fn of(&self, kind: Kind) -> &Fields {
        match kind {
            Kind::Library => &self.libraries,
            Kind::User => &self.users,
            Kind::Script => &self.scripts,
            Kind::Setting => &self.settings,
        }
    }

    fn of_mut(&mut self, kind: Kind) -> &mut Fields {
        match kind {
            Kind::Library => &mut self.libraries,
            Kind::User => &mut self.users,
            Kind::Script => &mut self.scripts,
            Kind::Setting => &mut self.settings,
        }
    }

    pub(super) fn read(draft: &Draft<'_>) -> Self {
        Self {
            libraries: read_hash(draft, Kind::Library.key()),
            users: hashes::read_all(draft),
            scripts: read_hash(draft, Kind::Script.key()),
            settings: read_hash(draft, Kind::Setting.key()),
            stamps: read_hash(draft, STAMPS_KEY),
        }
    }

    /// Writes the differences from `old`.
    pub(super) fn write(&self, old: &Self, draft: &mut Draft<'_>) {
        for name in old.users.keys() {
            let stamp = self.stamps.get(&Kind::User.field(name));
            // A plain removal would lose against a concurrent edit on another master of this cluster.
            if stamp.is_some_and(|it| Version::decode(it).is_removal()) {
                hashes::delete(draft, name);
            }
        }
        for kind in Kind::ALL {
            write_hash(draft, kind.key(), old.of(kind), self.of(kind));
        }
        write_hash(draft, STAMPS_KEY, &old.stamps, &self.stamps);
    }

    pub(super) fn encode(&self, reply: &mut Reply<'_>) {
        reply.array(KEYS.len());
        for kind in Kind::ALL {
            encode_hash(self.of(kind), reply);
        }
        encode_hash(&self.stamps, reply);
    }

    /// Decodes a reply. Hashes that are missing at its end count as empty.
    pub(super) fn decode(reply: &Value) -> Option<Self> {
        let mut hashes = reply.as_elements()?.iter();
        let mut next = || hashes.next().map_or(Some(Fields::new()), decode_hash);
        Some(Self {
            libraries: next()?,
            users: next()?,
            scripts: next()?,
            settings: next()?,
            stamps: next()?,
        })
    }

    /// Whether they are those of a release that shares them.
    pub(super) fn are_stamped(&self) -> bool {
        self.stamps.contains_key(&[][..])
    }

    /// Returns a digest of the stamps, which cover the values.
    pub(super) fn digest(&self) -> String {
        let mut all: Vec<u8> = Vec::new();
        for (field, stamp) in &self.stamps {
            all.extend(digest(field));
            all.extend(digest(stamp));
        }
        digest(&all).escape_ascii().to_string()
    }

    /// Applies edits, and stamps them and all other local changes.
    pub(super) fn stamp(&mut self, edits: Vec<Edit>, now: Stamp) {
        let rewritten = self.apply(edits);
        let mut fields: BTreeSet<Vec<u8>> = self.stamps.keys().cloned().collect();
        for kind in Kind::ALL {
            fields.extend(self.of(kind).keys().map(|name| kind.field(name)));
        }
        for field in fields {
            let is_rewritten = rewritten.contains(&field);
            if let Some(stamp) = self.next_stamp(&field, is_rewritten, now) {
                self.stamps.insert(field, stamp);
            }
        }
        self.stamps.entry(Vec::new()).or_default();
        self.forget_removals();
    }

    /// Applies edits in a group that shares nothing with others. Only settings need a stamp, for their time.
    pub(super) fn stamp_settings(&mut self, edits: Vec<Edit>, now: Stamp) {
        let rewritten = self.apply(edits).into_iter();
        for field in rewritten.filter(|it| Kind::Setting.has_field(it)) {
            let stamp = self.next_stamp(&field, true, now);
            self.stamps.extend(stamp.map(|it| (field, it)));
        }
    }

    /// Applies edits. Returns the fields that need a new stamp even if their value is the same.
    ///
    /// A setting or a library that is stored again has to win over an earlier change in another shard. Scripts are
    /// exempt, because clients load known ones all the time.
    fn apply(&mut self, edits: Vec<Edit>) -> BTreeSet<Vec<u8>> {
        let mut rewritten = BTreeSet::new();
        for edit in edits {
            match edit {
                Edit::Script(body) => {
                    self.scripts.insert(digest(&body).to_vec(), body);
                }
                Edit::ScriptFlush => self.scripts.clear(),
                Edit::Setting(key, value) => {
                    rewritten.insert(Kind::Setting.field(key.as_bytes()));
                    self.settings.insert(key.into(), value.into());
                }
                Edit::Library(name) => {
                    rewritten.insert(Kind::Library.field(name.as_bytes()));
                }
            }
        }
        rewritten
    }

    /// Returns a new stamp for a field, if its definition was changed in this shard.
    fn next_stamp(&self, field: &[u8], is_rewritten: bool, now: Stamp) -> Option<Vec<u8>> {
        let value = subject(field).and_then(|(kind, name)| self.of(kind).get(name));
        let hash = value.map_or_else(Vec::new, |value| hash_of(value));
        let old = Version::decode(self.stamps.get(field).map_or(&[], Vec::as_slice));
        if old.hash == hash && !is_rewritten {
            return None;
        }

        // The old stamp may come from a shard whose clock is ahead.
        let mut new = Version {
            lives: old.lives,
            time: now.max(old.time.saturating_add(1)),
            hash: &hash,
        };
        if Kind::User.has_field(field) && new.is_removal() != old.is_removal() {
            new.lives = old.lives.saturating_add(1);
        }
        Some(new.encode())
    }

    /// Takes over each definition whose stamp is greater there, and merges concurrent edits of users. Returns the kind
    /// and the name of each one that has changed.
    pub(super) fn merge(&mut self, theirs: &Self) -> Vec<(Kind, Vec<u8>)> {
        let mut changed = Vec::new();
        for (field, stamp) in &theirs.stamps {
            let Some((kind, name)) = subject(field) else {
                continue;
            };
            let has_changed = if kind == Kind::User
                && let Some((stamp, user)) = self.merge_user(theirs, name)
            {
                self.adopt(kind, name, &stamp, Some(&user))
            } else {
                self.adopt(kind, name, stamp, theirs.of(kind).get(name))
            };
            if has_changed {
                changed.push((kind, name.to_vec()));
            }
        }
        self.forget_removals();
        changed
    }

    /// Takes over a value or a removal whose stamp is the greater one. Returns whether the value has changed.
    fn adopt(&mut self, kind: Kind, name: &[u8], stamp: &[u8], value: Option<&Vec<u8>>) -> bool {
        let field = kind.field(name);
        if self
            .stamps
            .get(&field)
            .is_some_and(|own| own.as_slice() >= stamp)
        {
            return false;
        }
        self.stamps.insert(field, stamp.to_vec());
        let old = match value {
            Some(value) => self.of_mut(kind).insert(name.to_vec(), value.clone()),
            None => self.of_mut(kind).remove(name),
        };
        old.as_ref() != value
    }

    /// Returns a new stamp and the merged user, unless the copy with the greater stamp is the result.
    fn merge_user(&self, theirs: &Self, name: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
        let field = Kind::User.field(name);
        let own = (self.stamps.get(&field)?, self.users.get(name)?);
        let other = (theirs.stamps.get(&field)?, theirs.users.get(name)?);
        let (earlier_stamp, earlier) = own.min(other);
        let (later_stamp, later) = own.max(other);

        // A user that was deleted and created again inherits nothing from its namesake.
        let Version { lives, time, .. } = Version::decode(later_stamp);
        if earlier == later || Version::decode(earlier_stamp).lives != lives {
            return None;
        }

        // A user from before its cluster began to share is replaced as a whole.
        let earlier_time = Version::decode(earlier_stamp).time;
        if earlier_time < time && earlier_time <= Precedence::Writer as Stamp {
            return None;
        }

        // The stamp depends only on the two copies, so that both shards arrive at the same one.
        let merged = merge_copies(earlier, later).filter(|merged| merged != later)?;
        let version = Version {
            lives,
            time: time.saturating_add(1),
            hash: &hash_of(&merged),
        };
        Some((version.encode(), merged))
    }

    /// Returns a setting, and the time of its last change.
    pub(super) fn setting(&self, key: &str) -> Option<(String, Stamp)> {
        let value = String::from_utf8_lossy(self.settings.get(key.as_bytes())?);
        let stamp = self.stamps.get(&Kind::Setting.field(key.as_bytes()))?;
        Some((value.into_owned(), Version::decode(stamp).time))
    }

    pub(super) fn forget_setting(&mut self, key: &str) {
        self.settings.remove(key.as_bytes());
    }

    /// Leaves out what the others have.
    pub(super) fn without(mut self, theirs: &Self) -> Self {
        let mut stamps = std::mem::take(&mut self.stamps);
        stamps.retain(|field, stamp| Some(&*stamp) > theirs.stamps.get(field));
        for kind in Kind::ALL {
            self.of_mut(kind)
                .retain(|name, _| stamps.contains_key(&kind.field(name)));
        }
        Self { stamps, ..self }
    }

    /// Returns those of one kind, except the ones with these names.
    pub(super) fn only(&self, kind: Kind, excluded: &[&[u8]]) -> Self {
        let mut part = Self::default();
        for (field, stamp) in &self.stamps {
            let Some((_, name)) = subject(field).filter(|it| it.0 == kind) else {
                continue;
            };
            if excluded.contains(&name) {
                continue;
            }
            part.stamps.insert(field.clone(), stamp.clone());
            if let Some(value) = self.of(kind).get(name) {
                part.of_mut(kind).insert(name.to_vec(), value.clone());
            }
        }
        part
    }

    /// Drops the stamps of the oldest removals. Each kind has its own limit, so that `SCRIPT FLUSH` cannot push out the
    /// deletion of a user.
    fn forget_removals(&mut self) {
        for kind in Kind::ALL {
            let removed_at = |field: &[u8], stamp: &[u8]| {
                let version = Version::decode(stamp);
                (kind.has_field(field) && version.is_removal()).then_some(version.time)
            };
            let mut times: Vec<_> = self
                .stamps
                .iter()
                .filter_map(|(field, stamp)| removed_at(field, stamp))
                .collect();
            if let Some(surplus) = times.len().checked_sub(REMOVALS_MAX) {
                let oldest = *times.select_nth_unstable(surplus).1;
                self.stamps.retain(|field, stamp| {
                    removed_at(field, stamp).is_none_or(|time| time >= oldest)
                });
            }
        }
    }
}

fn read_hash(draft: &Draft<'_>, key: &'static [u8]) -> Fields {
    let fields = draft.elements(key, Hash);
    fields
        .map(|(name, value)| (name.to_vec(), value.into_owned()))
        .collect()
}

fn write_hash(draft: &mut Draft<'_>, key: &'static [u8], old: &Fields, new: &Fields) {
    for name in old.keys() {
        if !new.contains_key(name) {
            draft.remove(key, Hash, name);
        }
    }
    for (name, value) in new {
        if old.get(name) != Some(value) {
            draft.put(key, Hash, name, value);
        }
    }
}

fn encode_hash(fields: &Fields, reply: &mut Reply<'_>) {
    reply.array(2 * fields.len());
    for (name, value) in fields {
        reply.bulk(name);
        reply.bulk(value);
    }
}

fn decode_hash(words: &Value) -> Option<Fields> {
    let mut fields = Fields::new();
    for pair in words.as_elements()?.as_chunks::<2>().0 {
        let name = pair[0].as_bytes()?;
        let value = pair[1].as_bytes()?;
        fields.insert(name.to_vec(), value.to_vec());
    }
    Some(fields)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_proto::reply::{Protocol, encoded};
    use tandem_proto::value::decode;

    #[test]
    fn kinds_and_stamps_keep_their_encoding() {
        let mut all = Definitions::default();
        all.libraries.insert(b"l".into(), b"v".into());
        all.users.insert(b"u".into(), b"v".into());
        all.scripts.insert(b"s".into(), b"v".into());
        all.settings.insert(b"c".into(), b"v".into());
        all.stamp(Vec::new(), 7);

        let fields: Vec<&[u8]> = all.stamps.keys().map(Vec::as_slice).collect();
        assert_eq!(fields.join(&b' '), b" \x00l \x01u \x02s \x03c");
        let stamp = &all.stamps[&Kind::User.field(b"u")];
        assert_eq!(
            stamp[..16],
            [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 7]
        );
        assert_eq!(stamp[16..], hash_key(b"v").to_be_bytes());

        let bytes = encoded(Protocol::Resp2, |reply| all.encode(reply));
        let hashes = ["l", "u", "s", "c"].map(|name| format!("*2\r\n$1\r\n{name}\r\n$1\r\nv\r\n"));
        assert!(bytes.starts_with(format!("*5\r\n{}*10\r\n", hashes.concat()).as_bytes()));
        let (reply, _) = decode(&bytes).unwrap().unwrap();
        assert_eq!(Definitions::decode(&reply), Some(all));
    }

    #[test]
    fn copies_converge_on_the_last_change_of_each_name_in_any_order_of_merges() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut expected = Fields::new();
            let mut shards = vec![Definitions::default(); 3];
            for now in 1..60 {
                let at = random.usize(..3);
                let name = vec![random.u8(..4)];
                let other = shards[random.usize(..3)].clone();
                match random.u8(..3) {
                    0 => drop(shards[at].merge(&other)),
                    1 if shards[at].libraries.remove(&name).is_some() => {
                        drop(expected.remove(&name));
                    }
                    _ => {
                        expected.insert(name.clone(), vec![now as u8]);
                        shards[at].libraries.insert(name, vec![now as u8]);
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
                    (&shard.libraries, shard.digest()),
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
        one.users.insert(b"bob".into(), b"old".into());
        one.stamp(scripts(0).collect(), 1);
        let mut stale = one.clone();
        one.users.clear();
        one.stamp(vec![Edit::ScriptFlush], 2);
        stale.users.insert(b"bob".into(), b"edited".into());
        stale.stamp(Vec::new(), 3);
        one.merge(&stale);
        assert!(one.users.is_empty() && one.scripts.is_empty());

        one.stamp(scripts(1).collect(), 4);
        let before = one.digest();
        one.stamp(scripts(1).take(1).collect(), 5);
        assert_eq!(one.digest(), before, "a known script is no change");
        one.stamp(vec![Edit::ScriptFlush], 6);
        assert_eq!(one.stamps.len(), REMOVALS_MAX + 52);
    }
}
