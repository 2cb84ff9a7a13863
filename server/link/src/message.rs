//! The messages of a link and their encoding.
//!
//! ```text
//! frame = length u32 LE | crc32c u32 LE | type u8 | body        (length and checksum cover type and body)
//! ```
//!
//! Each side has its own origin indexes for each database. It announces its table in the handshake, and each addition
//! by [`Message::Origins`] before it uses the new index.

mod call;
mod codec;
mod compressed;
mod frame;
mod hello;
mod hello_codec;
mod kind;
mod lane;
mod opening;
mod packed;
mod repair;
mod text;

#[cfg(test)]
mod tests;

pub use call::{CALL_BYTES_MAX, Call};
pub use frame::{FRAME_BYTES_MAX, FRAME_HEAD, FrameError, check_frame, frame_length, put_frame};
pub use hello::{
    FullMode, Hello, HelloDatabase, Lead, Refusal, RefuseCode, Verdict, Welcome, WelcomeDatabase,
};
pub use lane::Lane;
pub use opening::OPENING_BYTES_MAX;
pub use packed::{PackedRecords, RecordsFrame};
pub use repair::{RangeAnswer, RangeRequest};

use crate::freshness::Report;
use crate::proof::{Challenge, Proof};
use crate::reservations::{Frontier, Reservations};
use std::collections::BTreeSet;
use tandem_merge::{Origin, OriginIndex, SparseVector};
use tandem_proto::status::LevelStatus;
use tandem_proto::{InstanceId, Secret, StoredDatabase};
use tandem_store::Lsn;

/// Marks an unsolicited `Pong`, by which a receiver reports that a long frame is still arriving.
pub const RECEIVING: u64 = 0;

/// Marks a `Pong` of the source that asks the receiver to sync the records before it.
pub const SYNC_WANTED: u64 = 1;

/// Marks a `Pong` of the receiver that asks for [`Message::Conflicts`].
pub const CONFLICTS_WANTED: u64 = 2;

/// Marks a `Pong` of a leader, whose `clock_ms` says why it should be replaced, or is 0 once it has recovered.
pub const AILING: u64 = 3;

/// Marks a `Pong` of the receiver that asks for a [`Message::Freshness`]. Its `clock_ms` is the receiver's uptime.
pub const FRESHNESS_WANTED: u64 = 5;

/// Marks a `Pong` of either side, whose `clock_ms` is its [`SiteState`](crate::freshness::SiteState).
pub const STANDING: u64 = 6;

/// Marks a `Pong` of a replica, whose `clock_ms` says how far it has prepared the merge of one database.
pub const PREPARING: u64 = 7;

/// Largest number of databases of a server, including the system database, which has the highest number.
pub const DATABASES_MAX: usize = tandem_store::SYSTEM.index() + 1;

/// Largest number of instances in a [`Message::Chain`].
pub(crate) const IDS_MAX: usize = 64;

/// The instances that a [`Message::Chain`] names.
pub type InstanceIds = BTreeSet<InstanceId>;

/// Highest sequences of some origins, by the sender's indexes.
pub type Rows = Vec<(OriginIndex, u64)>;

/// Progress of a receiver in one database.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ack {
    /// Number of the database.
    pub database: StoredDatabase,
    /// Rows of the receiver's version vector that have risen since its last ack.
    pub applied: Rows,
    /// LSN in the source's log up to which all records are applied.
    pub applied_lsn: Lsn,
    /// LSN in the source's log up to which all records are durable at the receiver.
    pub durable_lsn: Lsn,
}

/// A message.
#[derive(Debug, Clone, PartialEq)]
pub enum Message<'a> {
    /// Request of the source for a proof.
    Challenge(Challenge),
    /// The receiver's proofs of the secrets that it knows.
    Proofs(Vec<Proof>),
    /// Acceptance of the receiver, with the source's proof for the common secret unless no proof
    /// was required.
    Proved(Option<Proof>),
    /// The password whose hash both sides have proved.
    Password(Secret),
    /// The sender's data set waits for an upgrade. Release 0.3.0 does not read this.
    Level(Box<LevelStatus>),
    /// Identity and data of the dialling side.
    Hello(Box<Hello>),
    /// Answer to an accepted hello.
    Welcome(Box<Welcome>),
    /// Answer to a rejected hello. The connection ends.
    Refuse(Refusal),
    /// New entries of the sender's table of origins.
    Origins {
        /// Number of the database.
        database: StoredDatabase,
        /// Index of the first new origin.
        first: u32,
        /// The origins.
        origins: Vec<Origin>,
    },
    /// Records of the source's log, in log order.
    Records {
        /// Number of the database.
        database: StoredDatabase,
        /// LSN in the source's log after the last record.
        lsn: Lsn,
        /// [`PackedRecords`].
        packed: &'a [u8],
    },
    /// A record of a joint write. The parts follow each other in order of their databases, and take effect together.
    Part {
        /// Number of the database.
        database: StoredDatabase,
        /// LSN in the source's log after the record.
        lsn: Lsn,
        /// Whether no other part follows.
        is_last: bool,
        /// The record.
        record: &'a [u8],
    },
    /// Position of the source, for computing the lag and for acknowledging records that were filtered out.
    Head {
        /// Number of the database.
        database: StoredDatabase,
        /// LSN up to which the receiver has been sent all records that it lacks.
        lsn: Lsn,
        /// LSN after the source's last record.
        head: Lsn,
        /// Rows of the source's version vector that have risen since the last `Head`.
        rows: Rows,
    },
    /// Progress of the receiver.
    Ack(Ack),
    /// Records that all instances of the receiver's group hold durably. The source keeps the log
    /// after them.
    Held {
        /// Number of the database.
        database: StoredDatabase,
        /// The changes since the last one, or since the hello. Release 0.3.0 sends and needs every row.
        held: Frontier,
    },
    /// Reservations of the source, which its replicas keep as well.
    Reservations {
        /// Unix milliseconds by the sender's clock.
        clock_ms: u64,
        /// All reservations, with the [changes](crate::Announcements) of their frontiers.
        all: Box<Reservations>,
    },
    /// The instances beyond the sender in a [chain](crate::Chain) of replicas. The source sends the first one.
    Chain(InstanceIds),
    /// Heartbeat request.
    Ping {
        /// Unix milliseconds by the sender's clock.
        clock_ms: u64,
    },
    /// Answer to a `Ping`.
    Pong {
        /// Unix milliseconds by the sender's clock.
        clock_ms: u64,
        /// Time in the `Ping`, or a mark such as [`RECEIVING`].
        asked_ms: u64,
    },
    /// Asks the receiver whether it has begun this full resync on an earlier
    /// connection.
    FullQuery {
        /// Number of the database.
        database: StoredDatabase,
    },
    /// Answer to `FullQuery`.
    FullBookmark {
        /// Number of the database.
        database: StoredDatabase,
        /// Encoded by the store; empty if there is nothing to continue.
        bookmark: &'a [u8],
    },
    /// Continues the full resync at the bookmark, in place of `FullBegin`.
    FullResumed {
        /// Number of the database.
        database: StoredDatabase,
    },
    /// Begins the full resync of a database.
    FullBegin {
        /// Number of the database.
        database: StoredDatabase,
        /// Treatment of the receiver's existing state.
        mode: FullMode,
        /// Estimated size of the state.
        bytes: u64,
        /// Encoded history of the source at the start.
        history: &'a [u8],
    },
    /// Digests of a later slice, for a receiver that [compares](Hello::compares).
    FullOutline {
        /// Number of the database.
        database: StoredDatabase,
        /// Encoded by the store.
        outline: &'a [u8],
    },
    /// Answer to the oldest unanswered outline: what the receiver lacks of that slice.
    FullRequest {
        /// Number of the database.
        database: StoredDatabase,
        /// Encoded by the store.
        request: &'a [u8],
    },
    /// Part of a slice that is too large for one frame. The last part comes as `FullSlice`.
    FullPart {
        /// Number of the database.
        database: StoredDatabase,
        /// Bytes of the packed objects.
        packed: &'a [u8],
    },
    /// All objects with hashes in a range, as of one moment.
    FullSlice {
        /// Number of the database.
        database: StoredDatabase,
        /// First hash.
        first: u64,
        /// Last hash, inclusive.
        last: u64,
        /// Version vector of the source at that moment.
        vv: SparseVector,
        /// Keys and states in the order of their hashes, packed by the store. After an outline, only the requested ones.
        packed: &'a [u8],
    },
    /// Ends the scan. The rest of the log since its start follows.
    FullEnd {
        /// Number of the database.
        database: StoredDatabase,
        /// Version vector of the source at the end of the scan. The new state is complete when it
        /// reaches this vector.
        vv: SparseVector,
    },
    /// Reports that the receiver has switched to the new state.
    FullDone {
        /// Number of the database.
        database: StoredDatabase,
        /// Version vector of the new state, by the receiver's indexes.
        vv: SparseVector,
    },
    /// Message to subscribers of a channel. It is not part of the log.
    Publication {
        /// Number of the database in which it was published. It is delivered after the records
        /// written before it.
        database: StoredDatabase,
        /// Run of the instance that published it.
        publisher: u64,
        /// Sequence number among the messages of that instance.
        number: u64,
        /// Whether the channel is a shard channel.
        is_sharded: bool,
        /// Name of the channel.
        channel: &'a [u8],
        /// Content of the message.
        payload: &'a [u8],
    },
    /// Asks the receiver to compare some of its data.
    AuditQuestion {
        /// Number of the database.
        database: StoredDatabase,
        /// Encoded by the store.
        question: &'a [u8],
    },
    /// Answer to the last `AuditQuestion`.
    AuditAnswer {
        /// Encoded by the store; empty if the receiver cannot compare now.
        answer: &'a [u8],
    },
    /// Entries of the journal of conflicts, for a side that has sent [`CONFLICTS_WANTED`] or this message.
    Conflicts {
        /// Encoded by the store.
        packed: &'a [u8],
    },
    /// Answer to [`FRESHNESS_WANTED`]. It follows all records that the source had when the question arrived.
    Freshness(Box<Report>),
    /// Request of a [leader](crate::quorum) for a vote.
    Beacon {
        /// Time by the leader's monotonic clock.
        sent_ms: u64,
        /// Whether the receiver is one of its voters.
        is_voter: bool,
        /// Whether only synced records count.
        is_durable: bool,
    },
    /// Answer of a voter that has caught up. It grants a lease, and its acks count from now on.
    Vote {
        /// Time in the `Beacon`.
        asked_ms: u64,
        /// Flag in the `Beacon`.
        is_durable: bool,
    },
    /// Commit point of a leader.
    Committed {
        /// Number of the database.
        database: StoredDatabase,
        /// LSN in the leader's log.
        lsn: Lsn,
    },
    /// Ends the link.
    Bye {
        /// Reason, for logs and status.
        reason: String,
    },
}

/// Reason why a message was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The bytes do not decode.
    #[error(transparent)]
    Decode(#[from] tandem_merge::DecodeError),
    /// This release does not know the type.
    #[error("unknown message type {0}; releases of the two sides may differ by at most one")]
    Type(u8),
    /// The body of a call is not valid.
    #[error("invalid call: {0}")]
    Call(String),
}
