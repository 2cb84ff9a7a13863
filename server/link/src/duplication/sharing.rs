//! Decides with which clusters users and functions are shared. The server merges them.

use super::catalog::Catalog;
use super::summary::Definition;
use std::collections::BTreeSet;
use tandem_proto::status::duplication::{DefinitionKind, Direction};

/// The rank of the users and functions that a cluster had before it shared them. Of two with the same name, that of the
/// higher rank replaces the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precedence {
    /// The cluster replaces a lost one, so they may come from an old backup.
    Successor = 1,
    /// Neither of the others applies.
    Ordinary = 2,
    /// The cluster is the only writer, so clients rely on them.
    Writer = 3,
}

impl Catalog {
    /// Returns the definitions that may be sent to a cluster now, and those that may be accepted from it. They travel
    /// only where records do.
    pub fn shared_definitions(&self, remote: &str) -> [BTreeSet<DefinitionKind>; 2] {
        let mut sent = BTreeSet::new();
        let mut accepted = BTreeSet::new();
        let Some(entry) = self.remotes.get(remote) else {
            return [sent, accepted];
        };
        for one in self.active().filter(|one| one.terms.remote == remote) {
            let (sends, receives) = self.directions(one);
            if sends {
                sent.clone_from(&entry.shares);
            }
            if receives {
                accepted.clone_from(&entry.shares);
            }
        }
        [sent, accepted]
    }

    /// Whether a duplication has started with a cluster that this one agrees to share definitions with.
    pub fn shares_definitions(&self) -> bool {
        let mut started = self.active().filter(|one| self.partner(one.id).is_some());
        started.any(|one| {
            let remote = self.remotes.get(&one.terms.remote);
            remote.is_some_and(|it| !it.shares.is_empty())
        })
    }

    /// Returns the rank of the users and functions that this cluster has now.
    pub fn precedence(&self) -> Precedence {
        let is_written_here = |one: &Definition| {
            one.terms.direction == Direction::Out
                || self.writer(one.terms.database) == Some(&self.name)
        };
        if self.active().any(|one| one.is_successor) {
            Precedence::Successor
        } else if self.active().any(is_written_here) {
            Precedence::Writer
        } else {
            Precedence::Ordinary
        }
    }
}
