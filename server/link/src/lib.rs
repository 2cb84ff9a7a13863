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
//!            full ─▶ Waiting ─ a slot is free ─▶ Scan ─▶ Log: everything ─ FullDone ─┘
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
//! backup/         the frames of a full resync, written to and read from storage
//! duplication/    decisions about replication between clusters
//! session/        handshake, source and receiver of one link
//! message/        the wire format
//! reservations/   how much log each receiver still needs
//! ```

pub mod backoff;
pub mod backup;
pub mod clock;
pub mod duplication;
pub mod endpoint;
pub mod handshake;
pub mod host;
pub mod message;
pub mod proof;
pub mod receiver;
pub mod reservation_table;
pub mod reservations;
pub mod routing;
pub mod source;
pub mod state;
pub mod tenure;
pub mod throttle;
pub mod view;
pub mod window;

mod origins;

pub use backoff::Backoff;
pub use clock::Now;
pub use endpoint::Endpoint;
pub use handshake::{Decision, Local, Verdict};
pub use host::Host;
pub use message::{Ack, FullMode, Hello, HelloDatabase, Message, Refusal, RefuseCode, Welcome};
pub use receiver::ReceiverSession;
pub use reservation_table::ReservationTable;
pub use reservations::Frontier as Place;
pub use reservations::{DurableFrontier, Frontier, Owner, Reservation, Reservations};
pub use source::SourceSession;
pub use throttle::Throttle;
pub use view::View;
pub use window::Window;
