//! Hello, welcome and refusal.

use crate::reservations::{Announcements, Frontier};
use crate::version::Version;
use tandem_merge::{Origin, Origins, VersionVector};
use tandem_proto::status::LinkKind;
use tandem_proto::status::quorum::Term;
use tandem_proto::{Epoch, InstanceId, ServerId, StoredDatabase};

/// Treatment of the receiver's existing state in a full resync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FullMode {
    /// The two states are merged (rule 6).
    Merge,
    /// The state is replaced, after the source has fetched the records that only the receiver has.
    Rescue,
    /// The state is discarded, including records that only the receiver has.
    Overwrite,
}

/// Data of the receiver in one database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HelloDatabase {
    /// Number of the database, as in `SELECT`.
    pub number: StoredDatabase,
    /// The receiver's table of origins.
    pub origins: Origins,
    /// The receiver's version vector, with holes.
    pub vv: VersionVector,
    /// Full resync that a user or the configuration has requested.
    pub requested_resync: Option<FullMode>,
}

/// Identity and data of the dialling side.
#[derive(Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags")]
pub struct Hello {
    /// Version of the link protocol.
    pub version: Version,
    /// Purpose of the link.
    pub kind: LinkKind,
    /// Id of the receiver's data set.
    pub cluster_id: String,
    /// Whether contact with another instance has confirmed that id.
    pub cluster_agreed: bool,
    /// Server id of its group; 0 if it has none.
    pub server_id: ServerId,
    /// Id of its data directory.
    pub instance_id: InstanceId,
    /// Id of its [run](crate::Endpoint::run).
    pub run: u64,
    /// Origin under which it currently writes.
    pub own: Option<Origin>,
    /// Highest epoch seen in its group.
    pub epoch: Epoch,
    /// Whether an administrator has pointed the receiver at this source. The source then adopts the receiver's epoch.
    pub by_hand: bool,
    /// Whether the receiver merges the source's state if the log it needs was purged. Otherwise it waits until an
    /// administrator requests a resync.
    pub merges_lost_place: bool,
    /// Whether it wants outlines in a full resync, to compare with its own data. The source may ignore this.
    pub compares: bool,
    /// Host at which others can reach it; empty to use the address of the connection.
    pub host: String,
    /// Its client port.
    pub port: u16,
    /// Data of each database.
    pub databases: Vec<HelloDatabase>,
}

impl std::fmt::Debug for Hello {
    /// Omits the tables of origins, which can be long.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hello")
            .field("kind", &self.kind)
            .field("server_id", &self.server_id)
            .field("instance_id", &self.instance_id)
            .field("epoch", &self.epoch)
            .finish_non_exhaustive()
    }
}

/// Reason for a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum RefuseCode {
    /// The versions of the link protocol differ.
    Format = 1,
    /// The password or secret is wrong.
    Auth = 2,
    /// Both sides are the same instance.
    Same = 3,
    /// The data sets differ.
    Cluster = 4,
    /// The server ids do not fit the kind of link.
    ServerId = 5,
    /// The source's claim is older than one that the receiver has seen.
    Superseded = 6,
    /// Two instances write under the same origin, because a volume was cloned.
    Cloned = 7,
    /// The receiver has data that the new primary does not know.
    Foreign = 8,
    /// The source first has to fetch records that only the receiver has.
    HandoverFirst = 9,
    /// The source has purged log that the receiver needs.
    LostPlace = 10,
    /// The receiver needs records that are missing at the source, too.
    Hole = 11,
    /// The source has no such database.
    Database = 12,
    /// Too many links or resyncs are active. The receiver should retry.
    Busy = 13,
    /// An operation failed. The text says which.
    Failed = 14,
    /// The epoch is implausible.
    Epoch = 15,
    /// Another process uses the same instance id.
    SecondProcess = 16,
}

impl RefuseCode {
    /// Returns the code with this number.
    pub fn from_u8(number: u8) -> Option<Self> {
        Some(match number {
            1 => Self::Format,
            2 => Self::Auth,
            3 => Self::Same,
            4 => Self::Cluster,
            5 => Self::ServerId,
            6 => Self::Superseded,
            7 => Self::Cloned,
            8 => Self::Foreign,
            9 => Self::HandoverFirst,
            10 => Self::LostPlace,
            11 => Self::Hole,
            12 => Self::Database,
            13 => Self::Busy,
            14 => Self::Failed,
            15 => Self::Epoch,
            16 => Self::SecondProcess,
            _ => return None,
        })
    }
}

/// A refusal, with its reason and remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Refusal {
    /// Machine-readable reason.
    pub code: RefuseCode,
    /// Cause, consequence and remedy.
    pub reason: String,
}

impl Refusal {
    /// Part of the reason that marks a removal. A new code would be unreadable for earlier releases.
    const REMOVED: &str = "was removed from this data set";

    /// Refuses a version that this release does not speak.
    pub fn unless_spoken(version: Version) -> Result<(), Self> {
        if (Version::PREVIOUS..=Version::CURRENT).contains(&version) {
            return Ok(());
        }
        let text = format!(
            "link protocol {} is not supported: this release is linked only to 0.3.0 and later; upgrade the older \
             instance, one release at a time",
            version.0
        );
        Err(Self::new(RefuseCode::Format, text))
    }

    /// Creates the refusal of a group that was removed and still has its old data.
    pub fn of_removed(server_id: ServerId) -> Self {
        let remedy = "start it with an empty data directory";
        let reason = format!("server id {server_id} {}; {remedy}", Self::REMOVED);
        Self::new(RefuseCode::ServerId, reason)
    }

    /// Whether it says that the receiver's group was removed.
    pub fn is_of_removed(&self) -> bool {
        self.code == RefuseCode::ServerId && self.reason.contains(Self::REMOVED)
    }

    /// Creates a refusal.
    pub fn new(code: RefuseCode, reason: impl Into<String>) -> Self {
        Self {
            code,
            reason: reason.into(),
        }
    }
}

/// Decision of the source about one database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Partial resync: the log is sent from the first record that the receiver lacks.
    Partial,
    /// Full resync.
    Full(FullMode),
    /// No replication of this database. The others are not affected.
    Refused(Refusal),
}

/// Answer of the source about one database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WelcomeDatabase {
    /// Number of the database, as in `SELECT`.
    pub number: StoredDatabase,
    /// The source's table of origins.
    pub origins: Origins,
    /// Version vector of the source.
    pub vv: VersionVector,
    /// The decision.
    pub verdict: Verdict,
}

/// The role of a source, as far as quorum mode depends on it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Lead {
    /// The source has none of the roles below, or one side has no quorum mode.
    #[default]
    Unknown,
    /// It is in quorum mode, and does not lead.
    Member,
    /// It accepts writes in Async mode.
    Async {
        /// Epoch of its promotion.
        epoch: Epoch,
    },
    /// It leads this term.
    Quorum(Term),
}

/// Answer of the source to a hello.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Welcome {
    /// Id of the data set that both sides belong to from now on.
    pub cluster_id: String,
    /// Server id of the source's group.
    pub server_id: ServerId,
    /// Id of the source's data directory.
    pub instance_id: InstanceId,
    /// Id of the source's [run](crate::Endpoint::run).
    pub run: u64,
    /// Highest epoch seen in the source's group.
    pub epoch: Epoch,
    /// The source's client port.
    pub port: u16,
    /// Answers for each database.
    pub databases: Vec<WelcomeDatabase>,
    /// Role of the source.
    pub lead: Lead,
}

impl Welcome {
    /// Returns what both ends of a link of this version know of its reservations after the handshake.
    pub fn announcements(&self, version: Version) -> Announcements {
        let answers = self.databases.iter();
        let start = answers.map(|it| (it.number, Frontier::new(&it.vv, &it.origins)));
        Announcements::new((!version.is_previous()).then(|| start.collect()))
    }

    /// Whether the source may be the primary of its group.
    pub fn may_be_primary(&self) -> bool {
        matches!(self.lead, Lead::Async { .. } | Lead::Quorum(_))
    }
}

impl WelcomeDatabase {
    /// Whether it equals the state in the hello. A source answers so if it has the same records, but also for a
    /// partition that it does not have.
    pub(crate) fn repeats(&self, hello: &Hello) -> bool {
        let is_same = |it: &HelloDatabase| {
            (it.number, &it.origins, &it.vv) == (self.number, &self.origins, &self.vv)
        };
        self.verdict == Verdict::Partial && hello.databases.iter().any(is_same)
    }
}
