//! A stored version of a user, and how concurrent versions merge. Pure.
//!
//! Each version loses what the edits that it has missed take away, and the rest is united. Two rotations would take
//! away each other's new password, so the later one keeps it.
//!
//! The stored form is that of an [`Account`], whose first two rules cancel each other:
//!
//! ```text
//! id \n ~lineage in JSON \n resetkeys \n rule \n rule ...
//! ```
//! Release 0.1.0 therefore reads the same user, and its edits drop the lineage.

use super::account::Account;
use super::history::{Edit, History};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use tandem_acl::{DefaultChannels, User};
use tandem_store::hash::hash_key;

/// Number of ids that are kept of the users of one name.
const IDS_MAX: usize = 64;

/// Returns the first [`IDS_MAX`] different ids.
pub(super) fn first_ids(ids: impl IntoIterator<Item = u64>) -> Vec<u64> {
    let mut seen = BTreeSet::new();
    ids.into_iter()
        .filter(|id| seen.insert(*id))
        .take(IDS_MAX)
        .collect()
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Lineage {
    /// The ids of concurrent creations that were merged into this user.
    aliases: Vec<u64>,
    /// The ids of deleted users of this name, latest first.
    replaced: Vec<u64>,
    /// Hash of the user with which the history begins; 0 for a creation. Only histories of one base are comparable.
    base: u64,
    history: History,
}

impl Lineage {
    fn decode(encoded: &[u8]) -> Option<Self> {
        let line = encoded.split(|byte| *byte == b'\n').nth(1)?;
        serde_json::from_slice(line.strip_prefix(b"~")?).ok()
    }
}

#[derive(Clone)]
pub(super) struct Version {
    id: u64,
    user: User,
    lineage: Lineage,
}

impl Version {
    /// Creates a user that follows the deleted ones in `replaced`.
    pub(super) fn new(id: u64, user: User, replaced: Vec<u64>) -> Self {
        let lineage = Lineage {
            replaced,
            ..Lineage::default()
        };
        Self { id, user, lineage }
    }

    /// Reads the stored form. Returns `None` if it has rules of a later release.
    pub(super) fn decode(encoded: &[u8]) -> Option<Self> {
        let (id, user) = Account::parse(encoded);
        let lineage = Lineage::decode(encoded).unwrap_or_else(|| Lineage {
            base: hash_key(encoded),
            ..Lineage::default()
        });
        Some(Self {
            id,
            user: user.ok()?,
            lineage,
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let json =
            serde_json::to_string(&self.lineage).expect("a lineage has only numbers and text");
        // A pattern cannot contain white space, of which JSON escapes all but this.
        let pattern = json.replace(' ', "\\u0020");
        let head = format!("{}\n~{pattern}\nresetkeys\n", self.id);
        [head.into_bytes(), self.user.rules().join(&b'\n')].concat()
    }

    /// Records an edit and its result.
    pub(super) fn edit(&mut self, mut edit: Edit, result: User) {
        edit.note_removed(&self.user, &result);
        self.lineage.history.push(edit);
        self.user = result;
    }

    fn ids(&self) -> impl Iterator<Item = u64> {
        std::iter::once(self.id).chain(self.lineage.aliases.iter().copied())
    }

    /// Returns the ids that are deleted once this user is, latest first.
    pub(super) fn ids_to_delete(&self) -> Vec<u64> {
        self.ids()
            .chain(self.lineage.replaced.iter().copied())
            .collect()
    }

    fn is_among(&self, ids: &[u64]) -> bool {
        self.ids().any(|id| ids.contains(&id))
    }

    fn supersedes(&self, other: &Self) -> bool {
        let own = &self.lineage;
        let theirs = &other.lineage;
        other.is_among(&own.replaced)
            || (own.base == theirs.base && own.history.covers(&theirs.history))
    }

    /// Returns the part of this user that the edits of a concurrent version leave.
    fn surviving(&self, other: &Self) -> User {
        let kept = other
            .lineage
            .history
            .restrict(&self.user, &self.lineage.history);
        kept.unwrap_or_else(|| self.user.intersection(&other.user))
    }

    /// Returns the hashes of the passwords that remain if the edits of two versions leave none: those of the later
    /// rotation, less all that the other version knew and has removed. A version without passwords is no rotation.
    fn rotated_passwords(&self, other: &Self) -> Vec<String> {
        if self.user.hashes().is_empty() || other.user.hashes().is_empty() {
            return Vec::new();
        }
        let rotation = |one: &Self, rival: &Self| {
            let history = &one.lineage.history;
            let mut hashes = one.user.hashes().to_vec();
            hashes.retain(|hash| !rival.lineage.history.may_have_removed(hash, history));
            (history.last_addition(&hashes), hashes)
        };
        rotation(self, other).max(rotation(other, self)).1
    }

    /// Merges the users of two concurrent versions of one base.
    fn merged_user(&self, other: &Self) -> User {
        let mut user = self.surviving(other).union(&other.surviving(self));
        if user.hashes().is_empty() {
            for hash in self.rotated_passwords(other) {
                user.replay(format!("#{hash}").as_bytes(), DefaultChannels::None);
            }
        }
        user
    }

    fn join(mut self, other: Self) -> Self {
        if self.supersedes(&other) {
            return self;
        }
        if other.supersedes(&self) {
            return other;
        }
        if self.lineage.base == other.lineage.base {
            self.user = self.merged_user(&other);
            self.lineage.history.join(&other.lineage.history);
        } else {
            // Release 0.1.0 has made an edit, so any difference may be a revocation.
            self.user = self.user.intersection(&other.user);
            self.lineage.base = hash_key(&self.encode());
            self.lineage.history = History::default();
        }
        self.lineage.aliases = first_ids(self.ids().chain(other.ids()));
        let replaced = self.lineage.replaced.iter().chain(&other.lineage.replaced);
        self.lineage.replaced = first_ids(replaced.copied());
        self
    }
}

/// Merges the stored forms of concurrent versions, in whatever order they are given. Returns `None` if all of them are
/// `deleted`. The result is `latest` if this release has written none of them.
pub(super) fn merge(latest: &[u8], all: &[&[u8]], deleted: &[u64]) -> Option<Vec<u8>> {
    let sorted: BTreeSet<&[u8]> = all.iter().copied().collect();
    let mut alive = Vec::new();
    for encoded in sorted {
        match Version::decode(encoded) {
            Some(version) if version.is_among(deleted) => {}
            Some(version) => alive.push((encoded, version)),
            // It may revoke anything, and grants nothing on this instance.
            None => return Some(encoded.to_vec()),
        }
    }
    let is_plain = alive.iter().all(|one| Lineage::decode(one.0).is_none());
    if is_plain && alive.iter().any(|one| one.0 == latest) {
        return Some(latest.to_vec());
    }
    let merged = alive.into_iter().map(|one| one.1).reduce(Version::join)?;
    Some(merged.encode())
}

/// Merges the versions of two shards, which need not be concurrent. Returns `None` if their lineages do not tell.
pub(crate) fn merge_copies(own: &[u8], theirs: &[u8]) -> Option<Vec<u8>> {
    let one = Version::decode(own)?;
    let other = Version::decode(theirs)?;
    if other.is_among(&one.lineage.replaced) {
        return Some(own.to_vec());
    }
    if one.is_among(&other.lineage.replaced) {
        return Some(theirs.to_vec());
    }
    if Lineage::decode(own)?.base != Lineage::decode(theirs)?.base {
        return None;
    }
    merge(own, &[own, theirs], &[])
}

#[cfg(test)]
mod tests;
