//! Positions in the logs of all databases. They mean the same on every instance, so they survive a failover. Their
//! JSON form is stored in archives.

use super::users::SavedUsers;
use crate::reservations::Frontier;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tandem_merge::Stamp;
use tandem_merge::stamp::ms_of;
use tandem_proto::status::ArchiveStatus;
use tandem_store::{Numbering, SYSTEM, Store};

/// A set of records of all databases.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// Identifies the last `SWAPDB`. Positions with different numberings are unrelated.
    pub numbering: Option<(u64, u64)>,
    /// The records, by the number under which clients select their database.
    pub databases: BTreeMap<u32, Frontier>,
    /// The records of the system database, which only tell a reading where to continue. Earlier releases omit them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system: Option<Frontier>,
}

impl Position {
    /// Returns the records of a database.
    pub fn frontier(&self, database: u32) -> &Frontier {
        self.databases.get(&database).unwrap_or(Frontier::nothing())
    }

    /// Whether the position was taken while this numbering was in effect.
    pub fn has_numbering(&self, numbering: &Numbering) -> bool {
        self.numbering == numbering.fingerprint()
    }

    /// Whether this position includes all records of `other`.
    pub fn reaches(&self, other: &Self) -> bool {
        let mut theirs = other.databases.iter();
        self.numbering == other.numbering
            && theirs.all(|(number, theirs)| self.frontier(*number).lacks(theirs) == 0)
    }

    /// Adds the records of `other`.
    pub fn join(&mut self, other: &Self) {
        for (number, theirs) in &other.databases {
            self.databases.entry(*number).or_default().join(theirs);
        }
        if let Some(theirs) = &other.system {
            self.system.get_or_insert_default().join(theirs);
        }
    }

    /// Removes the records that `other` does not include.
    pub fn meet(&mut self, other: &Self) {
        for (number, own) in &mut self.databases {
            own.meet(other.frontier(*number));
        }
    }
}

/// The end of the logs of an instance.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The records that the instance holds.
    pub position: Position,
    /// Unix milliseconds that are later than the instance's clock and than all these records.
    pub after_ms: u64,
    /// The users at that time. Earlier releases omit them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<SavedUsers>,
}

impl Head {
    /// Returns the end of the logs of two shards. Shards share their users, so those of one suffice.
    #[must_use]
    pub fn joined(mut self, other: &Self) -> Self {
        self.position.join(&other.position);
        self.after_ms = self.after_ms.max(other.after_ms);
        if self.users.is_none() {
            self.users.clone_from(&other.users);
        }
        self
    }

    /// Returns the current end of the logs, without the users.
    pub fn of(store: &Store, now: Stamp) -> Self {
        let numbering = store.numberings().current();
        let (mut databases, mut latest) = (BTreeMap::new(), now);
        for database in store.selectable() {
            let history = &database.commit().history;
            let held = Frontier::new(&history.vv, &history.origins);
            databases.insert(numbering.number_of(database.number), held);
            latest = latest.max(history.latest_stamp(|_| true));
        }
        let numbering = numbering.fingerprint();
        Self {
            position: Position {
                numbering,
                databases,
                system: Some(store.get(SYSTEM).map_or_default(|it| Frontier::of(it))),
            },
            after_ms: ms_of(latest) + 1,
            users: None,
        }
    }
}

/// The report of an archiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Id of its archive. Archivers with the same store share it.
    #[serde(default)]
    pub archive: String,
    /// The data set under which the store files it. Archivers of 0.1.0 omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_set: Option<String>,
    /// The records that the archive no longer needs from the log.
    pub position: Position,
    /// The period that it can restore.
    pub period: ArchiveStatus,
}
