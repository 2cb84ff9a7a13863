//! The replication protocol: the messages between a source and a receiver, and the effect of each on their databases.
//! The crate has no sockets, threads or clocks. The caller passes in messages and the time, and sends the frames that a
//! session returns. The server and the simulator run the same code.
//!
//! ```text
//! receiver (dials)                                            source
//!   ◀──────────── `proof`: both know a secret ───────────────▶
//!   Hello: identity, version vectors ────────────────────────▶ `handshake`, `source::answer_databases`
//!   ◀──────── Welcome: per database partial, full or refused ─
//!
//! `ReceiverSession::message` ◀─ Origins, Records, Head ─────── `SourceSession::step`, `tick`
//!          │                 ◀─ FullBegin .. FullEnd ─────────    log or scan, filtered by the view
//!          ▼
//!        `Acks` ── Ack: applied, durable ─────────────────────▶ `Receiver::message`: view, window
//!          └────── Held: durable in its whole group ──────────▶ `ReservationTable`
//!   ◀───────────── Reservations (to replicas) ────────────────
//! ```
//!
//! The states of one database on a link, at the source and at the receiver:
//!
//! ```text
//! source     partial ──────────────────────────────────────────────────▶ Stream: records the receiver lacks
//!            full ─▶ Waiting ─ has its permit ─▶ Scan ─▶ Log: everything ─ FullDone ─┘
//!
//! receiver   partial ──────────────────────────────────────────────────▶ records go to the live state
//!            full ─▶ agreed on ─ FullBegin ─▶ chunks ─ FullEnd ─▶ records ─ caught up ─▶ switch ─┘
//!                                   the old state serves clients until the switch
//! ```
//!
//! An [`Endpoint`] represents a process and what it knows about the data of other instances. Links in both directions
//! share that knowledge, so no record is sent twice. The trait [`Host`] gives a session access to its instance.
//!
//! Each folder uses only those below it:
//!
//! ```text
//! election/       when a voter stands, and which leader an instance follows
//! role/           the state machine that makes an instance a primary or a replica
//! backup/         the frames of a full resync, written to and read from storage
//! duplication/    decisions about replication between clusters
//! shards/         the map of a sharded cluster, and the moves of its partitions
//! session/        handshake, source and receiver of one link
//! quorum/         promises, votes and the commit point of quorum mode
//! message/        the wire format
//! freshness/      how current an instance is, and when it may serve
//! neighbours/     the addresses of the other instances
//! reservations/   how much log each receiver still needs
//! ```

pub mod backup;
pub mod clock;
pub mod duplication;
pub mod election;
pub mod freshness;
pub mod message;
pub mod neighbours;
pub mod proof;
pub mod quorum;
pub mod reservations;
pub mod role;
pub mod routing;
pub mod run;
pub mod shards;
pub mod tenure;

mod previous;
mod rules;
mod session;
mod version;

pub use session::{
    endpoint, handshake, hearing, host, paused, receiver, reservation_table, source, state,
    throttle, view, window,
};

pub use clock::Now;
pub use message::{Ack, FullMode, Hello, HelloDatabase, Message, Refusal, RefuseCode, Welcome};
pub use previous::{LEVEL, has_left_previous};
pub use reservations::{
    Announcements, DurableFrontier, Frontier, Owner, Reservation, Reservations,
};
pub use rules::Rule;
pub use session::chain::Chain;
pub use session::endpoint::Endpoint;
pub use session::handshake::{Decision, Local, Verdict};
pub use session::host::{Host, PreviousKinds};
pub use session::receiver::ReceiverSession;
pub use session::reservation_table::ReservationTable;
pub use session::source::SourceSession;
pub use session::throttle::Throttle;
pub use session::view::View;
pub use session::window::Window;
pub use version::Version;
