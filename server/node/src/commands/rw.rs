//! `TANDEM RW`: the commands that move the `rw-port` from one master to another.

use super::flow::Flow;
use crate::base::machine::uptime_ms;
use crate::state::server::Server;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_config::is_host;
use tandem_link::routing::{DRAIN_MS, Routing};
use tandem_proto::Address;
use tandem_proto::reply::Reply;
use tandem_proto::status::Route;

const USAGE: &str =
    "ERR use TANDEM RW SET|RELEASE term instance-id host port, or TANDEM RW OPEN term";

/// Longest wait for the last commands of the clients.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the words after `TANDEM RW`.
pub(super) fn run(server: &Arc<Server>, words: &[&[u8]], reply: &mut Reply<'_>) -> Flow {
    match change(server, words) {
        Ok(true) => return release(server),
        Ok(false) => reply.ok(),
        Err(refusal) => reply.error(&refusal),
    }
    Flow::Next
}

/// Changes the routing. Returns whether the reply waits for the last commands of the clients.
fn change(server: &Server, words: &[&[u8]]) -> Result<bool, String> {
    let routing = &server.instance.routing;
    if routing.status().is_none() {
        return Err("ERR this instance has no rw-port; set it and restart".into());
    }
    let (verb, words) = words.split_first().ok_or(USAGE)?;
    let verb = verb.to_ascii_lowercase();
    let is_release = verb == b"release";
    let changed = match (verb.as_slice(), words) {
        (b"open", [term]) => {
            let term = parse(term)?;
            routing.with(|it| it.open(term))
        }
        (b"set" | b"release", [term, holder, host, port]) => {
            let host = parse::<String>(host).ok().filter(|host| is_host(host));
            let (host, port) = (host.ok_or(USAGE)?, parse(port)?);
            let route = Route {
                term: parse(term)?,
                holder: parse(holder)?,
                address: Some(Address { host, port }),
            };
            routing.with(|it| it.adopt(route, is_release, uptime_ms()))
        }
        _ => return Err(USAGE.into()),
    };
    changed.map_err(|stale| stale.to_string())?;
    server.rerouted();
    Ok(is_release)
}

fn parse<T: FromStr>(word: &[u8]) -> Result<T, &'static str> {
    let text = str::from_utf8(word).map_err(|_| USAGE)?;
    text.parse().map_err(|_| USAGE)
}

/// Ends the draining, and replies when no command of a client of the port can run any more.
fn release(server: &Arc<Server>) -> Flow {
    let server = Arc::clone(server);
    // Not part of the job, because it has to happen even if the operator is gone.
    let released = server.runtime.clone().spawn_blocking(move || {
        std::thread::sleep(Duration::from_millis(DRAIN_MS));
        server.instance.routing.with(Routing::drained);
        server.rerouted();
        let deadline = Instant::now() + RELEASE_TIMEOUT;
        server.await_workers(|| Instant::now() >= deadline);
        Instant::now() < deadline && !server.scripts.is_busy()
    });
    Flow::Elsewhere(Box::pin(async move {
        match released.await {
            Ok(true) => b"+OK\r\n".to_vec(),
            _ => b"-BUSY a command of a client is still running; try again\r\n".to_vec(),
        }
    }))
}
