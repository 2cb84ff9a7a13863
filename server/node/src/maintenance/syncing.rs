//! The threads that make the logs durable.

use crate::state::server::Server;
use crate::stats::latency::LatencyEvent;

/// Runs the rounds of the ring until the server stops.
pub(crate) fn commit(server: &Server) {
    let instance = &server.instance;
    let done = |took| server.synced(LatencyEvent::FsyncAlways, took);
    instance.syncer.commit(&instance.store, done);
}

/// Syncs the files of the logs until the server stops.
pub(crate) fn sync(server: &Server) {
    let instance = &server.instance;
    let done = |took| server.synced(LatencyEvent::Fsync, took);
    instance.syncer.sync(&instance.store, done);
}
