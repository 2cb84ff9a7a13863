//! The server process. Each folder uses only those above it:
//!
//! ```text
//! auth          users, failed logins
//! stats         counters, slow log, latency
//! notify        pub/sub, keyspace events, tracking, MONITOR, blocked clients
//! feed          snapshots and writes for Redis servers that follow this one
//! state         shared state: server, sessions, turns, scripts
//! sharing       users, functions, scripts and settings that shards and linked clusters keep equal
//! moves         partitions that arrive from other shards, and leave for them
//! import        replication from Redis, and RDB files
//! report        INFO, TANDEM STATUS, metrics and probes
//! commands      admission and execution of commands
//! net           listeners, connections and the event loop
//! sentinel      the port for clients that speak Sentinel
//! maintenance   checkpoints, expiry, unloading, eviction
//! process       start and shutdown
//! ```

#![expect(
    missing_docs,
    reason = "part of the `tandem` binary, not a library for others"
)]
#![deny(clippy::print_stderr, reason = "panics when it cannot be written")]

pub mod auth;
pub mod commands;
mod feed;
pub mod import;
pub mod maintenance;
mod moves;
pub mod net;
pub mod notify;
pub mod process;
pub mod report;
mod sentinel;
mod sharing;
pub mod state;
pub mod stats;
