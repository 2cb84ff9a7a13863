//! `TANDEM RW`: the commands that move the `rw-port` from one master to another.

use super::flow::Flow;
use crate::state::server::Server;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::machine::uptime_ms;
use tandem_link::routing::{DRAIN_MS, Routing};
use tandem_proto::Refusal;
use tandem_proto::admin::{ParseError, RwCommand};
use tandem_proto::reply::Reply;

/// Longest wait for the last commands of the clients.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs `TANDEM RW`. A missing `rw-port` is reported before invalid arguments.
pub(super) fn run(
    server: &Arc<Server>,
    command: Result<RwCommand, ParseError>,
    reply: &mut Reply<'_>,
) -> Flow {
    match change(server, command) {
        Ok(true) => return release(server),
        Ok(false) => reply.ok(),
        Err(refusal) => reply.refusal(&refusal),
    }
    Flow::Next
}

/// Changes the routing. Returns whether the reply waits for the last commands of the clients.
fn change(server: &Server, command: Result<RwCommand, ParseError>) -> Result<bool, Refusal> {
    let routing = &server.instance.routing;
    if routing.status().is_none() {
        return Err(Refusal::err(
            "this instance has no rw-port; set it and restart",
        ));
    }
    let command = command?;
    let is_release = matches!(command, RwCommand::Release(_));
    let changed = routing.with(|it| match command {
        RwCommand::Open { revision } => it.open(revision),
        RwCommand::Set(route) | RwCommand::Release(route) => {
            it.adopt(route, is_release, uptime_ms())
        }
    });
    changed.map_err(|stale| Refusal::parse(&stale.to_string()))?;
    server.instance.neighbours.announce();
    server.rerouted();
    Ok(is_release)
}

/// Ends the draining, and replies when no command of a client of the port can run any more.
fn release(server: &Arc<Server>) -> Flow {
    server.instance.routing.release_lingering();
    let server = Arc::clone(server);
    // Not part of the job, because it has to happen even if the operator is gone.
    let released = server.runtime.clone().spawn_blocking(move || {
        std::thread::sleep(Duration::from_millis(DRAIN_MS));
        server.instance.routing.with(Routing::drained);
        server.rerouted();
        server.await_commands(RELEASE_TIMEOUT) && !server.scripts.is_busy()
    });
    Flow::Spawn(Box::pin(async move {
        match released.await {
            Ok(true) => b"+OK\r\n".to_vec(),
            _ => b"-BUSY a command of a client is still running; try again\r\n".to_vec(),
        }
    }))
}
