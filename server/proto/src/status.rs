//! The status of an instance: the JSON reply of `TANDEM STATUS`.
//!
//! The operator and the local runtime decide by these values alone, so they are a wire format that this release and the
//! previous one must both read. Readers ignore unknown fields, and refuse the status of any older release.

pub mod audit;
pub mod duplication;
mod folded;
mod parse;
pub mod quorum;
pub mod sites;
pub mod transfer;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::address::{Address, Contacts};
use crate::ids::{Epoch, InstanceId, ServerId, StoredDatabase};
use crate::previous::True;
pub use parse::StatusError;
use quorum::{Ballot, Charter, LeaderStatus, Term};
use transfer::TransferStatus;

/// Largest server id. Every id fits into a signed 32-bit integer.
pub const SERVER_ID_MAX: u32 = i32::MAX as u32;

/// Number of the database for functions, users and duplications. Clients cannot select it.
pub const SYSTEM_DATABASE: StoredDatabase = StoredDatabase(256);

/// Number of slices into which `TANDEM SLICEDIGESTS` divides a database.
pub const DIGEST_SLICES: usize = 4096;

/// The reply of `TANDEM STATUS`.
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent, and their names are a wire format"
)]
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct InstanceStatus {
    /// Version of this layout; 1.
    pub format: u32,
    /// Random id of this data directory, 16 hex digits; survives restarts.
    pub instance_id: InstanceId,
    /// Random id of the data set, 40 hex digits; equal on all instances that replicate with each other.
    pub cluster_id: String,
    /// Server id of the group; 0 until one is assigned.
    pub server_id: ServerId,
    /// Highest epoch of the group this instance has seen or claimed.
    pub epoch: Epoch,
    /// Incarnation of the origin under which it writes, 16 hex digits; absent on a replica.
    pub incarnation: Option<String>,
    /// Its current role.
    pub role: Role,
    /// Whether client writes are accepted now.
    pub writable: bool,
    /// The reason if writes are refused.
    pub not_writable_reason: Option<String>,
    /// Whether it may be promoted: its data is complete, without an unfinished resync, holes or damage.
    pub eligible: bool,
    /// The reason if it may not be promoted.
    pub not_eligible_reason: Option<String>,
    /// Describes a damaged data file, if only that makes it ineligible. The instance has all records, and still votes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub damage: Option<String>,
    /// The reason if the compaction of a database is due but cannot run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compaction_stall: Option<String>,
    /// Election priority; lower is preferred, 0 is never (Redis `replica-priority`).
    pub priority: u32,
    /// Unix milliseconds of this instance's clock when it answered.
    pub now_ms: u64,
    /// Milliseconds since the process began to serve.
    pub uptime_ms: u64,
    /// Process id.
    pub pid: u32,
    /// The databases that hold or have held data.
    pub databases: Vec<DatabaseStatus>,
    /// The links over which this instance receives records.
    pub links: Vec<LinkStatus>,
    /// The instances that receive records from this one.
    pub receivers: Vec<ReceiverStatus>,
    /// The receivers for which this instance keeps log, connected or not.
    #[serde(default)]
    pub reservations: Vec<ReservationStatus>,
    /// Server ids of the members, from `TANDEM MEMBERS` or the configuration.
    pub members: Vec<ServerId>,
    /// Milliseconds for which the oldest fsync of a log has been running; 0 if none is. Reveals a hung disk.
    pub last_sync_age_ms: u64,
    /// Whether a failed fsync poisoned a database (writes are refused until restart).
    pub poisoned: bool,
    /// Whether the volume is full. Commands that add data are refused until it has room.
    #[serde(default)]
    pub volume_full: bool,
    /// Space of the volume; absent if it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeStatus>,
    /// How far the newest timestamp of any record is ahead of this instance's clock, in milliseconds.
    #[serde(default)]
    pub clock_skew_ms: u64,
    /// Milliseconds since the last client that had written was disconnected; 0 while one is connected.
    #[serde(default)]
    pub clients_gone_ms: u64,
    /// As `clients_gone_ms`, but clients of the `rw-port` count only while they are forwarded.
    #[serde(default)]
    pub drained_ms: u64,
    /// Ids of the other known instances of its group. While one of them is away, no metadata is collected that its
    /// records might need.
    #[serde(default)]
    pub siblings: Vec<InstanceId>,
    /// The setting of `TANDEM LATEWRITES`.
    #[serde(default)]
    pub expects_late_writes: bool,
    /// Unix milliseconds at which it last set aside writes to a partition that had moved without them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes_set_aside_ms: Option<u64>,
    /// Stored addresses of the other instances of its group and of its peers' groups.
    #[serde(default)]
    pub neighbours: BTreeMap<InstanceId, Address>,
    /// Whether it belongs to a hub. The primary of a hub refuses the writes of clients even though `writable` is true.
    #[serde(default)]
    pub hub: bool,
    /// Resident memory of the process, measured once a second.
    #[serde(default)]
    pub memory_bytes: u64,
    /// Size of the data and the logs on disk, measured once a second.
    #[serde(default)]
    pub disk_bytes: u64,
    /// Duplications to other clusters; absent until `DUP CLUSTER` has named this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Box<duplication::ClusterStatus>>,
    /// State of the `rw-port`; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rw: Option<RwStatus>,
    /// Without it, release 0.3.0 does not promote the instance in a quorum.
    #[serde(default)]
    pub can_vote: True,
    /// Without it, release 0.3.0 ends the elections of the group.
    #[serde(default)]
    pub can_elect: True,
    /// Absent unless the instance is in quorum mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<quorum::QuorumStatus>,
    /// Absent unless an archiver has reported to this group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveStatus>,
    /// The addresses that clients are given for this instance.
    #[serde(default)]
    pub contacts: Box<Contacts>,
    /// The journal of conflicts.
    #[serde(default)]
    pub conflicts: ConflictsStatus,
    /// How current its copy of the other groups' writes is. It has no default, which keeps older releases out.
    pub sites: Box<sites::SitesStatus>,
    /// The level of its data set; absent in release 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<Box<LevelStatus>>,
}

/// The records that a data set may write, and what keeps it from the next ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LevelStatus {
    /// The minor version of the oldest release that may have to read them.
    pub level: u32,
    /// An instance or a site that runs the previous release, or may return with it; empty if the level has risen.
    pub awaited: String,
    /// Milliseconds for which that holds without a further sign.
    pub remaining_ms: u64,
}

/// The counts of a journal of conflicts: `total = kept + folded + dropped`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConflictsStatus {
    /// Number of overruled writes that the instance knows of.
    pub total: u64,
    /// Number of entries in the journal.
    pub kept: u64,
    /// Number of overruled writes for which the journal has no entry, because of its limits.
    pub dropped: u64,
}

impl ConflictsStatus {
    /// Returns the number of overruled writes that are counted in the entry of a later one.
    pub fn folded(&self) -> u64 {
        self.total.saturating_sub(self.kept + self.dropped)
    }
}

/// Space of the file system under the data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeStatus {
    /// Bytes that are free, without the reserve.
    pub free_bytes: u64,
    /// Capacity in bytes.
    pub total_bytes: u64,
}

/// The period to which the archived log can restore the data, in Unix milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveStatus {
    /// The end of the oldest backup that the archive continues; 0 if there is none yet.
    pub earliest_ms: u64,
    /// The time up to which all writes are archived.
    pub latest_ms: u64,
    /// The time since which the archiver has been unable to check its store. The period is then the last that it knew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreviewed_since_ms: Option<u64>,
}

impl InstanceStatus {
    /// Returns what the instance waits for, if it answers clients with `LOADING` until it has caught up.
    pub fn returning(&self) -> Option<&str> {
        self.sites.returning.as_deref()
    }

    /// Returns the ballot that the instance would cast now, without the lease.
    pub fn ballot(&self) -> Ballot {
        let quorum = self.quorum.as_ref();
        let mut databases = self.databases.iter();
        Ballot {
            id: self.instance_id.clone(),
            synced: quorum.map_or_else(Term::default, |it| it.synced),
            is_doubtful: quorum.is_some_and(|it| it.is_doubtful),
            is_complete: self.is_complete(),
            has_records: databases.any(|it| !it.version_vector.is_empty()),
            charter: quorum.and_then(|it| it.charter.clone()),
            ..Ballot::default()
        }
    }

    /// Whether it has all the records that it claims to have, even if some data cannot be read.
    pub fn is_complete(&self) -> bool {
        self.eligible || self.damage.is_some()
    }

    /// Returns the latest charter that the instance knows.
    pub fn charter(&self) -> Option<&Charter> {
        self.quorum.as_ref()?.charter.as_deref()
    }

    /// Returns the epoch of a charter that has ended the elections. No leader of an earlier epoch can begin them again.
    pub fn dissolved_epoch(&self) -> Epoch {
        let ended = self.charter().filter(|it| !it.is_in_force());
        ended.map_or(Epoch::NONE, |it| it.stamp.term.epoch)
    }

    /// Returns the state of the instance as the primary of a quorum.
    pub fn leader(&self) -> Option<&LeaderStatus> {
        self.quorum.as_ref()?.leader.as_ref()
    }

    /// Whether this instance has all records that the group of `source` had written according to that status.
    pub fn has_writes_of(&self, source: &Self) -> bool {
        source.rows_to_compare(self).all(|(row, own)| {
            row.server_id != source.server_id || own.is_some_and(|own| own.high >= row.high)
        })
    }
}

/// State of the port for the clients of the Service `-rw`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RwStatus {
    /// Number of the port.
    pub port: u16,
    /// The latest route that this instance knows.
    pub route: Option<Route>,
    /// Whether this instance is the holder and has opened the port.
    pub is_open: bool,
    /// Number of connections that this voter has forwarded for more than two seconds. `TANDEM RW RELEASE` ends them.
    #[serde(default)]
    pub lingering: usize,
}

/// Names the one master that serves the clients of `-rw`.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Route {
    /// Increases whenever the operator names a holder.
    #[serde(rename = "term")]
    pub revision: u64,
    /// Epoch in which the holder has inherited this revision from another voter; 0 if the operator has named it.
    #[serde(default)]
    pub epoch: Epoch,
    /// Instance id of the holder.
    pub holder: InstanceId,
    /// Host and `rw-port` of the holder; unknown after a restart.
    pub address: Option<Address>,
}

impl Route {
    /// Returns the sort key of the route. The holder breaks the tie if two operators have chosen the same revision.
    pub fn rank(&self) -> (u64, Epoch, &InstanceId) {
        (self.revision, self.epoch, &self.holder)
    }

    /// Whether the holder has the route by an election.
    pub fn is_inherited(&self) -> bool {
        self.epoch > Epoch::NONE
    }
}

/// Role of an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// A primary without peers.
    Primary,
    /// A primary that exchanges writes with other groups.
    DoubleMaster,
    /// Follows its group's primary, read-only.
    Replica,
    /// Has started and waits for a role. Serves reads, but no writes.
    Waiting,
}

impl Role {
    /// All roles.
    pub const ALL: [Self; 4] = [
        Self::Primary,
        Self::DoubleMaster,
        Self::Replica,
        Self::Waiting,
    ];

    /// Returns the name, as in the JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::DoubleMaster => "double_master",
            Self::Replica => "replica",
            Self::Waiting => "waiting",
        }
    }

    /// Whether this is a primary, with or without peers.
    pub fn is_primary(self) -> bool {
        matches!(self, Self::Primary | Self::DoubleMaster)
    }
}

/// One database's state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseStatus {
    /// Its stored number, which `SELECT` takes too until a `SWAPDB`.
    pub database: StoredDatabase,
    /// The number that `SELECT` takes, if that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selected_as: Option<u32>,
    /// Rows of the version vector. Old origins are [summarised](VvRow::summary), except by
    /// `TANDEM STATUS FULL`.
    pub version_vector: Vec<VvRow>,
    /// Log head: segment number.
    pub segment: u64,
    /// Log head: byte offset in that segment.
    pub offset: u64,
    /// Number of keys, including expired ones that have not been swept yet.
    pub keys: u64,
}

/// One row of a version vector.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VvRow {
    /// Server id of the origin.
    pub server_id: ServerId,
    /// Epoch of the origin.
    pub epoch: Epoch,
    /// Incarnation of the origin, 16 hex digits; with a prefix in a summary.
    pub incarnation: String,
    /// Highest sequence held.
    pub high: u64,
    /// Ranges not held, both ends inclusive.
    pub holes: Vec<(u64, u64)>,
}

impl VvRow {
    /// Whether `vector` has at least this sequence for this origin. Ignores holes.
    pub fn is_reached_by(&self, vector: &[Self]) -> bool {
        vector
            .iter()
            .any(|row| row.incarnation == self.incarnation && row.high >= self.high)
    }
}

/// The purpose of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkKind {
    /// A replica pulls from its primary.
    Replica,
    /// A master pulls from the master of another group.
    Peer,
    /// A primary pulls records that only another instance of its group has.
    Handover,
}

impl LinkKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Replica, Self::Peer, Self::Handover];

    /// Returns the name, as in the JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Replica => "replica",
            Self::Peer => "peer",
            Self::Handover => "handover",
        }
    }
}

/// State of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkState {
    /// Not connected; the receiver retries.
    Connecting,
    /// A full resync is replacing or merging the data.
    FullResync,
    /// Records flow.
    Streaming,
    /// The source has purged log that the receiver needs, and `on-lost-place` is `report`. The link waits for `TANDEM
    /// RESYNC`.
    LostPlace,
    /// Refused for a reason that a retry does not resolve.
    Refused,
}

impl LinkState {
    /// All states.
    pub const ALL: [Self; 5] = [
        Self::Connecting,
        Self::FullResync,
        Self::Streaming,
        Self::LostPlace,
        Self::Refused,
    ];

    /// Returns the name, as in the JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Connecting => "connecting",
            Self::FullResync => "full_resync",
            Self::Streaming => "streaming",
            Self::LostPlace => "lost_place",
            Self::Refused => "refused",
        }
    }

    /// Whether records or a full resync flow.
    pub fn is_up(self) -> bool {
        matches!(self, Self::Streaming | Self::FullResync)
    }

    /// Whether the source has refused the link, so that a retry does not help.
    pub fn is_stopped(self) -> bool {
        matches!(self, Self::LostPlace | Self::Refused)
    }
}

/// A link over which this instance receives records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkStatus {
    /// Its purpose.
    pub kind: LinkKind,
    /// Host of the source.
    pub host: String,
    /// Client port of the source (the link port is this + 2000).
    pub port: u16,
    /// Server id that the source reported. Before the first contact, the expected id, or 0 if there is none.
    pub server_id: ServerId,
    /// Instance id that the source reported; empty before the first contact.
    pub instance_id: InstanceId,
    /// State of the link.
    pub state: LinkState,
    /// Last refusal or failure, empty when none.
    pub reason: String,
    /// Milliseconds since anything was received from the source; `None` before contact.
    pub last_contact_ms: Option<u64>,
    /// Whether the source's host refused the latest attempt to connect, which means that no process listens there.
    #[serde(default)]
    pub is_source_gone: bool,
    /// Number of the source's records that are not applied here, according to its last report.
    pub lag_records: u64,
    /// Milliseconds since this instance was last known to be caught up with the source; 0 while it is.
    #[serde(default)]
    pub lag_ms: u64,
    /// Full resyncs finished by this link since start.
    pub full_resyncs: u64,
    /// Partial resyncs (continuations) since start.
    pub partial_resyncs: u64,
    /// Progress of the full resync, once the source has begun it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<TransferStatus>,
}

/// One receiver that pulls from this instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiverStatus {
    /// Link kind, from the receiver's side.
    pub kind: LinkKind,
    /// Host from which it connected.
    pub host: String,
    /// Client port it announced.
    pub port: u16,
    /// Its server id.
    pub server_id: ServerId,
    /// Its instance id.
    pub instance_id: InstanceId,
    /// State of the link.
    pub state: LinkState,
    /// Bytes of log between the head and the position that it has applied.
    pub lag_bytes: u64,
    /// Records held here that it has not acknowledged.
    #[serde(default)]
    pub lag_records: u64,
    /// Milliseconds since its last ack of any kind.
    pub last_ack_ms: u64,
    /// Milliseconds since its acknowledged durable position last reached the head of the log.
    pub last_durable_ms: u64,
    /// The comparison of its data with this instance's; absent for a handover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit: Option<audit::AuditStatus>,
    /// Number of records that were sent back to the origin that wrote them. Must stay 0.
    pub echoes: u64,
    /// Milliseconds for which the receiver has been behind without making any progress.
    #[serde(default)]
    pub stalled_ms: u64,
}

/// A part of this instance's log that is kept for a receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservationStatus {
    /// `member:ID` with the server id of another group, or `replica:ID` with the id of an instance of this group.
    pub owner: String,
    /// Milliseconds since an instance of the owner was linked; absent while one is.
    pub away_ms: Option<u64>,
    /// Bytes of log from the reserved position to the head, in all databases.
    pub log_bytes: u64,
    /// Whether the reservation was dropped, or the log no longer has all records that the owner lacks.
    pub needs_full_resync: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json_name(value: &impl Serialize) -> String {
        let text = serde_json::to_string(value).expect("a unit variant serializes");
        text.trim_matches('"').to_owned()
    }

    #[test]
    fn names_match_the_json() {
        for role in Role::ALL {
            assert_eq!(role.as_str(), json_name(&role));
        }
        for kind in LinkKind::ALL {
            assert_eq!(kind.as_str(), json_name(&kind));
        }
        for state in LinkState::ALL {
            assert_eq!(state.as_str(), json_name(&state));
        }
    }
}
