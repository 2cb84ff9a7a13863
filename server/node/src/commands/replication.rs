//! `ROLE`, `REPLICAOF`, `FAILOVER` and `DUP`: the commands for roles and links, except [`TANDEM`](super::tandem).

use super::failover::FailoverRequest;
use super::flow::Flow;
use super::{duplication, failover, quorum};
use crate::import::control::{Control, is_redis};
use crate::import::error::ImportError;
use crate::report::info;
use crate::state::server::Server;
use std::sync::Arc;
use std::time::Duration;
use tandem_config::is_host;
use tandem_instance::identity::{StoredRole, Target};
use tandem_instance::import_state::Phase;
use tandem_proto::command::CommandId;
use tandem_proto::number::parse_i64;
use tandem_proto::reply::{Protocol, Reply, encoded};
use tandem_proto::status::{LinkKind, LinkState};
use tandem_proto::{Code, Refusal};
use tandem_replication::Links;
use tandem_replication::quorum::listed::Initiative;
use tokio::task::block_in_place;

/// Reply to a command that needs the links before they have started.
pub(super) const LINKS_NOT_UP: Refusal =
    Refusal::fixed(Code::Loading, "links are not up yet; try again");
/// Longest wait of a shard for the server that `REPLICAOF` names. One that does not answer may start later.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn run(
    server: &Arc<Server>,
    id: CommandId,
    args: &[&[u8]],
    is_in_transaction: bool,
    reply: &mut Reply<'_>,
) -> Flow {
    let Some((links, gateway)) = server.links().zip(server.gateway()) else {
        reply.refusal(&LINKS_NOT_UP);
        return Flow::Next;
    };
    let instance = &server.instance;
    let is_no_one_command = id != CommandId::Failover && is_no_one(args);
    let is_promotion = is_no_one_command && instance.meta().role != StoredRole::Writer;
    match id {
        CommandId::Role => role(server, links, reply),
        CommandId::Dup => return duplication::run(gateway, args, reply),
        _ if (is_promotion || id == CommandId::Failover) && instance.is_managed_voter() => {
            reply.error(quorum::MANAGED);
        }
        _ if is_no_one_command && instance.has_listed_voters() => {
            return quorum::promote_listed(server, links, Initiative::Administrator, None);
        }
        _ if id != CommandId::Failover && is_forced_no_one(args) => {
            if instance.has_listed_voters() {
                return quorum::promote_listed(server, links, Initiative::Forced, None);
            }
            reply.error("ERR FORCE applies only to an instance with sync-voters");
        }
        CommandId::Failover => failover(server, args, reply),
        // A master with peers accepts only their addresses.
        _ if instance.shards.is_enabled()
            && !is_no_one(args)
            && instance.meta().peers.is_empty() =>
        {
            return slaveof_in_shard(server, links, args);
        }
        _ if is_in_transaction => slaveof(server, links, args, reply),
        _ => return Flow::syncing(slaveof_later(server, links, args)),
    }
    Flow::Next
}

/// `ROLE`: a master with its replicas and their offsets, or a replica with the state of its link.
fn role(server: &Server, links: &Links, reply: &mut Reply<'_>) {
    let meta = server.instance.meta();
    let (dialled, receivers) = links.status();
    let held = info::offset(server);
    if server.instance.acts_as_primary() {
        let import = &server.instance.import;
        if let Some(marker) = import
            .marker()
            .filter(|one| one.server_id == meta.server_id)
        {
            let progress = import.progress.lock();
            let state = match progress.phase {
                Phase::Streaming => "connected",
                Phase::Loading => "sync",
                Phase::Connecting => "connecting",
                Phase::Interrupted | Phase::Failed => "connect",
            };
            return replica_role(&marker.source, state, progress.offset, reply);
        }
        let replicas: Vec<_> = receivers
            .iter()
            .filter(|one| one.kind == LinkKind::Replica)
            .collect();
        reply.array(3);
        reply.bulk(b"master");
        reply.integer(held as i64);
        reply.array(replicas.len());
        for replica in replicas {
            reply.array(3);
            reply.bulk(replica.host.as_bytes());
            reply.bulk(replica.port.to_string().as_bytes());
            let offset = held.saturating_sub(replica.lag_records);
            reply.bulk(offset.to_string().as_bytes());
        }
        return;
    }
    let link = dialled.iter().find(|one| one.kind == LinkKind::Replica);
    let state = match link.map(|link| link.state) {
        Some(LinkState::Streaming) => "connected",
        Some(LinkState::FullResync) => "sync",
        Some(LinkState::Connecting) => "connecting",
        Some(LinkState::LostPlace | LinkState::Refused) | None => "connect",
    };
    let unknown = Target {
        host: String::new(),
        port: 0,
    };
    replica_role(&meta.follow.unwrap_or(unknown), state, held, reply);
}

fn replica_role(primary: &Target, state: &str, offset: u64, reply: &mut Reply<'_>) {
    reply.array(5);
    reply.bulk(b"slave");
    reply.bulk(primary.host.as_bytes());
    reply.integer(i64::from(primary.port));
    reply.bulk(state.as_bytes());
    reply.integer(offset as i64);
}

/// `FAILOVER [TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]`
fn failover(server: &Arc<Server>, args: &[&[u8]], reply: &mut Reply<'_>) {
    if let [_, word] = args
        && word.eq_ignore_ascii_case(b"abort")
    {
        return reply.ok_or_error(server.failover.abort());
    }
    let request = failover_request(&args[1..]);
    reply.ok_or_error(request.and_then(|request| failover::begin(server, &request)));
}

fn failover_request(words: &[&[u8]]) -> Result<FailoverRequest, Refusal> {
    let mut request = FailoverRequest::default();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        match word.to_ascii_lowercase().as_slice() {
            b"to" if request.target.is_none() => {
                let (host, to) = words.next().zip(words.next()).ok_or(Refusal::SYNTAX)?;
                let port = port(to).ok_or_else(|| Refusal::err("value is out of range"))?;
                request.target = Some(Target {
                    host: text(host),
                    port,
                });
            }
            b"force" if request.target.is_some() => request.force = true,
            b"timeout" if request.timeout.is_none() => {
                let ms = words.next().and_then(|word| parse_i64(word));
                let ms = ms.ok_or(Refusal::NOT_INTEGER)?;
                let ms = u64::try_from(ms).ok().filter(|ms| *ms > 0);
                let ms =
                    ms.ok_or_else(|| Refusal::err("FAILOVER timeout must be greater than 0"))?;
                request.timeout = Some(Duration::from_millis(ms));
            }
            _ => return Err(Refusal::SYNTAX),
        }
    }
    if request.force && request.timeout.is_none() {
        return Err(Refusal::err(
            "FAILOVER with force option requires both a timeout and target HOST and IP.",
        ));
    }
    Ok(request)
}

fn text(word: &[u8]) -> String {
    String::from_utf8_lossy(word).into_owned()
}

fn host(word: &[u8]) -> Option<String> {
    Some(text(word)).filter(|host| is_host(host))
}

fn port(word: &[u8]) -> Option<u16> {
    parse_i64(word)
        .and_then(|port| u16::try_from(port).ok())
        .filter(|port| *port > 0)
}

fn is_no_one(args: &[&[u8]]) -> bool {
    matches!(args, [_, no, one] if no.eq_ignore_ascii_case(b"no") && one.eq_ignore_ascii_case(b"one"))
}

fn is_forced_no_one(args: &[&[u8]]) -> bool {
    matches!(args, [command @ .., last] if is_no_one(command) && last.eq_ignore_ascii_case(b"force"))
}

/// Runs `REPLICAOF host port` unless that is a Redis, which a shard cannot import and would wait for without end.
fn slaveof_in_shard(server: &Arc<Server>, links: &Arc<Links>, args: &[&[u8]]) -> Flow {
    let target = host(args[1]).zip(port(args[2]));
    let instance = Arc::clone(&server.instance);
    let slaveof = slaveof_later(server, links, args);
    Flow::Spawn(Box::pin(async move {
        if let Some((host, port)) = target {
            let target = Target { host, port };
            let probe = is_redis(&instance, &target);
            if let Ok(Ok(true)) = tokio::time::timeout(PROBE_TIMEOUT, probe).await {
                return Refusal::from(ImportError::Sharded).to_resp();
            }
        }
        block_in_place(|| encoded(Protocol::Resp2, slaveof))
    }))
}

/// Returns [`slaveof`] for another thread.
fn slaveof_later(
    server: &Arc<Server>,
    links: &Arc<Links>,
    args: &[&[u8]],
) -> impl FnOnce(&mut Reply<'_>) + Send + use<> {
    let (server, links) = (Arc::clone(server), Arc::clone(links));
    let words: Vec<Vec<u8>> = args.iter().map(|word| word.to_vec()).collect();
    move |reply| {
        let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        slaveof(&server, &links, &args, reply);
    }
}

fn slaveof(server: &Arc<Server>, links: &Links, args: &[&[u8]], reply: &mut Reply<'_>) {
    change_source(server, links, args, reply);
    server.refresh_link_health();
}

fn change_source(server: &Arc<Server>, links: &Links, args: &[&[u8]], reply: &mut Reply<'_>) {
    let (mut import, instance) = (Control::lock(server), &server.instance);
    let is_importing = instance.is_writable() && instance.import.is_active();
    if is_no_one(args) {
        if is_importing {
            return reply.ok_or_error(import.cut_over(false).map_err(Refusal::from));
        }
        return reply.ok_or_error(links.slaveof_no_one());
    }
    let force = match args.get(3) {
        None => false,
        Some(word) if word.eq_ignore_ascii_case(b"force") => true,
        Some(_) => return reply.error("ERR syntax error; use SLAVEOF host port [force]"),
    };
    match (host(args[1]), port(args[2])) {
        (Some(host), Some(port)) if is_importing && !instance.is_shared() => {
            if force {
                import.interrupt();
            }
            let started = import.replicate(Target { host, port });
            reply.ok_or_error(started.map_err(Refusal::from));
        }
        (Some(host), Some(port)) => reply.ok_or_error(links.slaveof(&host, port, force)),
        (None, _) => reply.error("ERR Invalid master host"),
        (_, None) => reply.error("ERR Invalid master port"),
    }
}
