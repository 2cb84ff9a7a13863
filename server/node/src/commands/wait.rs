//! `WAIT`, `WAITAOF` and `WAITSITES`: wait until replicas or other sites have received or synced the writes of a connection.

use super::flow::Flow;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::sites::Site;
use smallvec::SmallVec;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::writes::Write;
use tandem_proto::Refusal;
use tandem_proto::command::CommandId;
use tandem_proto::number::parse_i64;
use tandem_proto::reply::{Protocol, Reply, encoded};
use tokio::time::{self, Instant};

/// Interval at which the connection of the client is checked.
const CLIENT_PERIOD: Duration = Duration::from_millis(100);

/// Those whose confirmations count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Counted {
    /// Replicas and peers that have applied the writes.
    Replicas,
    /// Those that have synced them.
    SyncedReplicas,
    /// Peers and other clusters that have applied them.
    Sites,
}

/// Condition that a client waits for.
#[derive(Debug, Clone)]
struct WaitRequest {
    /// Last write of the connection to each database; empty if there is none.
    writes: SmallVec<Write, 1>,
    /// Whether the local log has to be synced.
    local: bool,
    /// Number of required confirmations.
    replicas: usize,
    counted: Counted,
}

impl WaitRequest {
    /// Returns whether the local log is synced (0 or 1), and the number of replicas.
    fn count(&self, server: &Server) -> (usize, usize) {
        let Some(links) = server.links() else {
            return (0, 0);
        };
        let store = &server.instance.store;
        let is_durable = |write: &Write| {
            let database = store.get(write.database);
            database.is_some_and(|database| database.log.durable() >= write.lsn)
        };
        let mut writes = self.writes.clone();
        writes.retain(|write| !server.is_elsewhere(write.database));
        let local = writes.iter().all(is_durable);
        let has_all = |site: &&Site| {
            writes
                .iter()
                .all(|it| site.holds(server, it.database, it.dot))
        };
        let replicas = match self.counted {
            Counted::Replicas => links.count_applied(&writes),
            Counted::SyncedReplicas => links.count_durable(&writes),
            Counted::Sites => server.sites().iter().filter(has_all).count(),
        };
        (usize::from(local), replicas)
    }

    fn is_met(&self, (local, replicas): (usize, usize)) -> bool {
        local >= usize::from(self.local) && replicas >= self.replicas
    }
}

pub(super) fn run(
    server: &Arc<Server>,
    session: &Session,
    id: CommandId,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Flow {
    let (request, timeout) = match parse(server, session, id, args) {
        Ok(parsed) => parsed,
        Err(refusal) => {
            reply.refusal(&refusal);
            return Flow::Next;
        }
    };
    let (server, client) = (Arc::clone(server), session.id);
    Flow::Spawn(Box::pin(async move {
        let counts = wait(&server, client, &request, timeout).await;
        encoded(Protocol::Resp2, |reply| answer(counts, &request, reply))
    }))
}

/// Replies with the current counts, because a transaction cannot wait.
pub(super) fn count_now(
    server: &Server,
    session: &Session,
    id: CommandId,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) {
    match parse(server, session, id, args) {
        Ok((request, _)) => answer(request.count(server), &request, reply),
        Err(refusal) => reply.refusal(&refusal),
    }
}

fn answer((local, replicas): (usize, usize), request: &WaitRequest, reply: &mut Reply<'_>) {
    if request.counted == Counted::SyncedReplicas {
        reply.array(2);
        reply.integer(local as i64);
    }
    reply.integer(replicas as i64);
}

/// Parses the condition and the timeout; `None` for no timeout.
fn parse(
    server: &Server,
    session: &Session,
    id: CommandId,
    args: &[&[u8]],
) -> Result<(WaitRequest, Option<Duration>), Refusal> {
    let is_aof = id == CommandId::WaitAof;
    let counts = args.len() - 1;
    let local = if is_aof { parse_i64(args[1]) } else { Some(0) };
    // Redis accepts a negative number of replicas for `WAIT`, but not for `WAITAOF`.
    let replicas = parse_i64(args[counts - 1]).filter(|n| *n >= 0 || id == CommandId::Wait);
    let (Some(local), Some(replicas)) = (local, replicas) else {
        return Err(Refusal::NOT_INTEGER);
    };
    if !(0..=1).contains(&local) {
        return Err(Refusal::err(
            "value is out of range, must be between 0 and 1",
        ));
    }
    let timeout = match parse_i64(args[counts]) {
        None => return Err(Refusal::err("timeout is not an integer or out of range")),
        Some(ms) if ms < 0 => return Err(Refusal::err("timeout is negative")),
        Some(0) => None,
        Some(ms) => Some(Duration::from_millis(ms as u64)),
    };
    if !server.instance.is_writable() {
        let name = id.spec().name.to_uppercase();
        return Err(Refusal::err(format_args!(
            "{name} cannot be used with replica instances."
        )));
    }
    let request = WaitRequest {
        writes: session.awaited.writes.last().into(),
        local: local == 1,
        replicas: usize::try_from(replicas).unwrap_or(0),
        counted: match id {
            CommandId::WaitAof => Counted::SyncedReplicas,
            CommandId::WaitSites => Counted::Sites,
            _ => Counted::Replicas,
        },
    };
    Ok((request, timeout))
}

/// Waits for the condition, the timeout, the end of the connection, or the loss of the role of primary.
async fn wait(
    server: &Server,
    client: u64,
    request: &WaitRequest,
    timeout: Option<Duration>,
) -> (usize, usize) {
    let deadline = timeout.map(|timeout| Instant::now() + timeout);
    let logs = &server.instance.logs;
    let was_primary = server.instance.role.is_primary();
    if request.local {
        server.instance.syncer.request();
    }
    if let Some(links) = server
        .links()
        .filter(|_| request.counted == Counted::SyncedReplicas && request.replicas > 0)
    {
        let ends = request.writes.iter().map(|it| (it.database, it.lsn));
        links.shared.request_syncs(&ends.collect::<Vec<_>>());
    }
    loop {
        let counts = request.count(server);
        let left = deadline.map_or(CLIENT_PERIOD, |deadline| {
            deadline.saturating_duration_since(Instant::now())
        });
        let is_replaced = was_primary && !server.instance.role.is_primary();
        let is_over = left.is_zero() || is_replaced || !server.clients.is_here(client);
        if request.is_met(counts) || is_over {
            return counts;
        }
        let is_met = || request.is_met(request.count(server));
        let met = async {
            tokio::select! {
                () = logs.until_durable(is_met) => {}
                () = logs.acknowledged.until(is_met) => {}
            }
        };
        drop(time::timeout(left.min(CLIENT_PERIOD), met).await);
    }
}
