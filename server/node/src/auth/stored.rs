//! The users that `ACL SETUSER` has stored. In quorum mode, a change takes effect only when a majority has it.
//!
//! ```text
//! committed ─ change ─ change ─▶ latest
//! logins and permissions         edits and listings, whose replies wait for the commit
//! ```

use super::account::Account;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tandem_store::Lsn;

pub(super) type Accounts = BTreeMap<String, Arc<Account>>;

/// The new definition of one user.
struct Change {
    /// The change takes effect when the system database is committed up to this LSN.
    lsn: Lsn,
    name: String,
    /// `None` if the user is deleted.
    account: Option<Arc<Account>>,
}

/// The stored users. Applying `changes` to `committed` gives `latest`.
#[derive(Default)]
pub(super) struct StoredUsers {
    pub(super) committed: Accounts,
    pub(super) latest: Accounts,
    /// Oldest first.
    changes: VecDeque<Change>,
    /// The generation of the quorum in which `latest` was read. In a later one, its records may have been discarded.
    pub(super) generation: u64,
}

impl StoredUsers {
    /// Takes the users that the system database has up to `lsn`. `generation` was read before them.
    pub(super) fn replace(&mut self, users: Accounts, lsn: Lsn, generation: u64) {
        if generation != self.generation {
            self.generation = generation;
            self.changes.clear();
            self.latest = self.committed.clone();
        }
        let added = users.keys().filter(|name| !self.latest.contains_key(*name));
        for name in self.latest.keys().chain(added) {
            let old = self.latest.get(name);
            let new = users.get(name);
            if old.map(|it| &it.encoded) != new.map(|it| &it.encoded) {
                self.changes.push_back(Change {
                    lsn,
                    name: name.clone(),
                    account: new.cloned(),
                });
            }
        }
        self.latest = users;
    }

    /// Whether a change up to this LSN is not in effect yet.
    pub(super) fn has_change_up_to(&self, lsn: Lsn) -> bool {
        self.changes.front().is_some_and(|change| change.lsn <= lsn)
    }

    /// Whether a change of this user is not in effect yet.
    pub(super) fn has_change_of(&self, name: &[u8]) -> bool {
        self.changes.iter().any(|it| it.name.as_bytes() == name)
    }

    /// Returns the LSN of the last change that is not in effect yet.
    pub(super) fn last_change(&self) -> Option<Lsn> {
        self.changes.back().map(|change| change.lsn)
    }

    /// Puts the part of each recovered user into effect that `restrict` returns. The rest waits for the commit.
    pub(super) fn recover(&mut self, restrict: impl Fn(&Arc<Account>) -> Option<Arc<Account>>) {
        self.changes.retain(|change| {
            let Some(account) = &change.account else {
                return true;
            };
            let kept = restrict(account);
            let is_whole = kept.as_ref().is_some_and(|it| Arc::ptr_eq(it, account));
            self.committed
                .extend(kept.map(|it| (change.name.clone(), it)));
            !is_whole
        });
    }

    /// Puts the changes up to an LSN into effect.
    pub(super) fn commit(&mut self, lsn: Lsn) {
        while let Some(change) = self.changes.pop_front_if(|change| change.lsn <= lsn) {
            match change.account {
                Some(account) => self.committed.insert(change.name, account),
                None => self.committed.remove(&change.name),
            };
        }
    }
}
