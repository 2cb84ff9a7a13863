//! Reads and writes the two hashes of the system database that hold users. The caller locks both.
//!
//! A field of the first keeps concurrent writes (rule 1), which a reader [merges](super::version). A write would survive
//! a concurrent removal, so the second hash has the ids of deleted users.

use super::history::Edit;
use super::version::{Version, first_ids, merge};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tandem_acl::{DefaultChannels, User};
use tandem_merge::stamp::ms_of;
use tandem_merge::{Draft, Kind, Stamp};

pub(crate) const USERS: &[u8] = b"users";
pub(crate) const DELETED: &[u8] = b"deleted-users";
pub(crate) const KEYS: [&[u8]; 2] = [USERS, DELETED];

/// Number of deleted names at which the oldest are forgotten, and the number that remains.
const DELETIONS_MAX: usize = 11_000;
const DELETIONS_KEPT: usize = 10_000;

#[derive(Default, Serialize, Deserialize)]
struct Deletion {
    time: Stamp,
    /// Latest first.
    ids: Vec<u64>,
}

impl Deletion {
    fn decode(encoded: &[u8]) -> Self {
        serde_json::from_slice(encoded).unwrap_or_default()
    }
}

fn deleted_ids(draft: &Draft<'_>, name: &[u8]) -> Vec<u64> {
    let all = draft.stored_values(DELETED, Kind::Hash, name);
    all.flat_map(|one| Deletion::decode(one).ids).collect()
}

/// Returns the stored form of a user that the draft has not written.
fn read(draft: &Draft<'_>, name: &[u8]) -> Option<Vec<u8>> {
    let latest = draft.element(USERS, Kind::Hash, name)?;
    let all: Vec<_> = draft.stored_values(USERS, Kind::Hash, name).collect();
    let deleted = deleted_ids(draft, name);
    if deleted.is_empty() && all.iter().all(|one| **one == *latest) {
        return Some(latest.into_owned());
    }
    merge(&latest, &all, &deleted)
}

/// Returns the stored forms of all users by name.
pub(crate) fn read_all(draft: &Draft<'_>) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let fields = draft.elements(USERS, Kind::Hash);
    fields
        .filter_map(|(name, _)| Some((name.to_vec(), read(draft, name)?)))
        .collect()
}

/// Stores the user that `rules` have led to. A new user gets `id`.
pub(crate) fn write(
    draft: &mut Draft<'_>,
    name: &[u8],
    id: u64,
    user: User,
    rules: &[&[u8]],
    channels: DefaultChannels,
) {
    let mut version = read(draft, name)
        .and_then(|encoded| Version::decode(&encoded))
        .unwrap_or_else(|| Version::new(id, user.clone(), first_ids(deleted_ids(draft, name))));
    let writer = draft.origin().map_or(0, |origin| origin.incarnation);
    version.edit(Edit::new(writer, draft.now(), rules, channels), user);
    draft.put(USERS, Kind::Hash, name, &version.encode());
}

/// Deletes a user, with all concurrent edits of it. Returns whether it existed.
pub(crate) fn delete(draft: &mut Draft<'_>, name: &[u8]) -> bool {
    let Some(encoded) = read(draft, name) else {
        return false;
    };
    let mut ids = Version::decode(&encoded).map_or_else(Vec::new, |one| one.ids_to_delete());
    ids.extend(deleted_ids(draft, name));
    let deletion = Deletion {
        time: draft.now(),
        ids: first_ids(ids),
    };
    let deletion = serde_json::to_vec(&deletion).expect("a deletion has only numbers");
    draft.put(DELETED, Kind::Hash, name, &deletion);
    draft.remove(USERS, Kind::Hash, name)
}

/// Whether it is time to [forget](forget_deletions) deleted names.
pub(super) fn has_many_deletions(draft: &Draft<'_>) -> bool {
    draft.element_count(DELETED, Kind::Hash) >= DELETIONS_MAX
}

/// Forgets the oldest deleted names, as far as they are from before a time in Unix milliseconds.
pub(super) fn forget_deletions(draft: &mut Draft<'_>, before_ms: u64) {
    let mut all: Vec<_> = draft
        .elements(DELETED, Kind::Hash)
        .map(|(name, value)| (Reverse(Deletion::decode(&value).time), name.to_vec()))
        .collect();
    all.sort_unstable();
    let oldest = all.iter().skip(DELETIONS_KEPT);
    for (_, name) in oldest.filter(|(time, _)| ms_of(time.0) < before_ms) {
        // Concurrent writes may include some that only the deletion hides.
        match read(draft, name) {
            Some(merged) => draft.put(USERS, Kind::Hash, name, &merged),
            None => draft.remove(USERS, Kind::Hash, name),
        };
        draft.remove(DELETED, Kind::Hash, name);
    }
}
