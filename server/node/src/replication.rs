//! Links between instances: replica, peer and handover. The receiver dials the source's client port plus 2000.
//!
//! ```text
//! dialer ─▶ receive ─▶ apply    `ReceiverSession`: this instance pulls
//! accept ─▶ send                `SourceSession`: others pull from here
//!        ─▶ voter_task ◀ direct  the same, for the replicas of a leader
//! search ─▶ call_transport      `Neighbours`: where the other instances run
//! ```
//!
//! The crate `tandem_link` contains the protocol. This module contains sockets, timers and
//! dialling.

pub(crate) mod accept;
mod apply;
pub(crate) mod archive;
mod audit;
mod audit_progress;
mod authenticate;
pub(crate) mod backup;
mod call_state;
mod call_transport;
pub(crate) mod calls;
mod client_state;
mod clones;
pub mod commands;
mod conflicts;
mod dialer;
pub(crate) mod direct;
pub(crate) mod downloads;
pub(crate) mod downstream;
mod earlier;
pub mod handover;
pub(crate) mod handshake;
mod hear;
pub(crate) mod heartbeats;
mod line;
mod links;
mod lost;
mod node;
mod outbox;
mod overruled;
mod peers;
pub(crate) mod pieces;
mod publish;
mod questions;
mod queue;
pub(crate) mod receive;
mod refill;
pub(crate) mod removal;
mod repair;
mod repair_state;
mod reports;
mod reservations;
mod scan;
mod search;
mod seen_messages;
pub(crate) mod send;
pub(crate) mod shared;
mod shared_socket;
mod shared_task;
mod shortcut;
pub(crate) mod single;
mod swaps;
mod transport;
pub(crate) mod upstream;
mod voter_io;
mod voter_links;
mod voter_task;
pub(crate) mod wire;

pub use client_state::ClientState;
pub use links::Links;
pub use node::{CommandPause, Node};
