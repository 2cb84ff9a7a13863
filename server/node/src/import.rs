//! Imports from Redis or Valkey: the replica's side of their replication protocol, and `tandem import`.
//!
//! ```text
//! control ─▶ follow ─ connection ─┬─ snapshot ─┬─▶ writer ─▶ ordinary records ─▶ replicas, other masters
//!                                 └─ replay ───┘
//! ```
//! The importing instance remains a master of its data set. A replicated marker (see `instance::import_state`)
//! tells all masters to refuse the writes of clients and to keep expired keys, because only Redis decides what is
//! written and removed.
//!
//! The position in the stream is kept in memory only. After a restart the import begins with a new snapshot, so no
//! command is ever applied twice.
//!
//! `tandem import` is a client. It replays append-only files with the same code, on a temporary server:
//!
//! ```text
//! manifest ─▶ aof ─▶ RDB file ─▶ file ─▶ commands that replace one key after the other
//! ```

pub(crate) mod aof;
mod connection;
pub(crate) mod control;
pub(crate) mod error;
pub mod file;
mod follow;
pub(crate) mod manifest;
mod replay;
mod snapshot;
pub mod usage;
mod writer;
