//! The server process: connections, commands, roles, links, background tasks and `INFO`.

#![expect(
    missing_docs,
    reason = "part of the `tandem` binary, not a library for others"
)]
#![deny(clippy::print_stderr, reason = "panics when it cannot be written")]

pub mod blocked;
pub mod boot;
pub mod caller;
mod catalog;
pub mod clients;
pub mod clock;
mod damage;
pub mod deployment;
mod descriptors;
pub mod dispatch;
mod executor;
pub mod failover;
pub mod failures;
mod forward;
pub mod functions;
pub mod import;
pub mod info;
pub mod instance;
pub mod interpreter;
pub mod io;
mod keeper;
pub mod keyspace_events;
pub mod latency;
pub mod links;
pub mod listener;
mod log_limiter;
pub mod log_notifier;
pub mod machine;
mod memory;
pub mod meta;
mod monitor;
mod newcomers;
pub mod observers;
pub mod pause;
pub mod publication;
pub mod pubsub;
mod rate_limits;
mod removal;
pub mod report;
pub mod routing;
pub mod scripts;
pub mod server;
pub mod service;
pub mod serving;
pub mod session;
pub mod slowlog;
pub mod socket;
pub mod start;
pub mod stats;
pub mod switchover;
pub mod syncer;
pub mod tasks;
pub mod tenure;
pub mod tls;
pub mod tracking;
mod transfer;
pub mod users;
pub mod write;
pub mod writes;

pub use tandem_config as config;

/// Runs `tandem server` with these arguments, until the server has stopped.
pub fn run(args: &[String]) -> anyhow::Result<()> {
    start::run(config::Config::load(args)?)
}
