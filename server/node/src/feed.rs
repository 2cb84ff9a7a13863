//! The feed: snapshots and writes in the replication protocol of Redis, for `PSYNC` and `SYNC`.
//!
//! ```text
//!          ┌─▶ commands ──────────────▶ backlog ──┐
//! record ──┤                                      ├─▶ follower's thread ─▶ outlet ─▶ I/O thread
//!          └─▶ old state of its keys ─▶ snapshot ─┘
//! ```
//!
//! A *follower* is a client of the feed. It is no replica: `WAIT`, failovers and the log's retention ignore it.

mod backlog;
pub(crate) mod currency;
pub(crate) mod follower;
pub(crate) mod key_changes;
pub(crate) mod objects;
pub(crate) mod outlet;
mod snapshot;
pub(crate) mod source;
