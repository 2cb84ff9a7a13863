//! Commands for roles, links and acknowledgements.

use super::failover::Request;
use super::flow::Flow;
use super::{duplication, failover};
use crate::base::inbox::Message;
use crate::base::machine::uptime_ms;
use crate::import::control::Control;
use crate::import::error::ImportError;
use crate::instance::identity::{Peer, StoredRole, Target};
use crate::instance::import_state::Phase;
use crate::replication::{Links, removal};
use crate::report::info;
use crate::state::server::Server;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_config::{Secret, is_host};
use tandem_proto::command::CommandId;
use tandem_proto::number::parse_i64;
use tandem_proto::reply::Reply;
use tandem_proto::status::{LinkKind, LinkState, SERVER_ID_MAX};

pub(super) fn run(
    server: &Arc<Server>,
    id: CommandId,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Flow {
    let Some((links, gateway)) = server.links().zip(server.gateway()) else {
        reply.error("LOADING links are not up yet; try again");
        return Flow::Next;
    };
    match id {
        CommandId::Role => role(server, links, reply),
        CommandId::Tandem => return tandem(server, links, args, reply),
        CommandId::Dup => return duplication::run(gateway, args, reply),
        CommandId::Failover => failover(server, args, reply),
        _ => {
            slaveof(server, links, args, reply);
            server.judge_links();
        }
    }
    Flow::Next
}

/// `ROLE`: a master with its replicas and their offsets, or a replica with the state of its link.
fn role(server: &Server, links: &Links, reply: &mut Reply<'_>) {
    let meta = server.instance.meta();
    let (dialled, receivers) = links.status();
    let held = info::offset(server);
    if meta.role == StoredRole::Writer {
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
    let nowhere = Target {
        host: String::new(),
        port: 0,
    };
    replica_role(&meta.follow.unwrap_or(nowhere), state, held, reply);
}

fn replica_role(primary: &Target, state: &str, offset: u64, reply: &mut Reply<'_>) {
    reply.array(5);
    reply.bulk(b"slave");
    reply.bulk(primary.host.as_bytes());
    reply.integer(i64::from(primary.port));
    reply.bulk(state.as_bytes());
    reply.integer(offset as i64);
}

/// FAILOVER [TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]
fn failover(server: &Arc<Server>, args: &[&[u8]], reply: &mut Reply<'_>) {
    if let [_, word] = args
        && word.eq_ignore_ascii_case(b"abort")
    {
        return match server.failover.abort() {
            Ok(()) => reply.ok(),
            Err(refusal) => reply.error(refusal),
        };
    }
    match failover_request(&args[1..]).and_then(|request| failover::begin(server, &request)) {
        Ok(()) => reply.ok(),
        Err(refusal) => reply.error(refusal),
    }
}

fn failover_request(words: &[&[u8]]) -> Result<Request, &'static str> {
    let mut request = Request::default();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        match word.to_ascii_lowercase().as_slice() {
            b"to" if request.target.is_none() => {
                let (host, to) = words.next().zip(words.next()).ok_or("ERR syntax error")?;
                let port = port(to).ok_or("ERR value is out of range")?;
                request.target = Some(Target {
                    host: text(host),
                    port,
                });
            }
            b"force" if request.target.is_some() => request.force = true,
            b"timeout" if request.timeout.is_none() => {
                let ms = words.next().and_then(|word| parse_i64(word));
                let ms = ms.ok_or("ERR value is not an integer or out of range")?;
                let ms = u64::try_from(ms).ok().filter(|ms| *ms > 0);
                let ms = ms.ok_or("ERR FAILOVER timeout must be greater than 0")?;
                request.timeout = Some(Duration::from_millis(ms));
            }
            _ => return Err("ERR syntax error"),
        }
    }
    if request.force && request.timeout.is_none() {
        return Err(
            "ERR FAILOVER with force option requires both a timeout and target HOST and IP.",
        );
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

fn settle<E: std::fmt::Display>(result: Result<(), E>, reply: &mut Reply<'_>) {
    match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error_display(error),
    }
}

fn slaveof(server: &Arc<Server>, links: &Links, args: &[&[u8]], reply: &mut Reply<'_>) {
    let (mut import, instance) = (Control::lock(server), &server.instance);
    let is_importing = instance.is_writable() && instance.import.is_active();
    if args.len() == 3
        && args[1].eq_ignore_ascii_case(b"no")
        && args[2].eq_ignore_ascii_case(b"one")
    {
        if is_importing {
            return settle(
                import.cut_over(false).map_err(ImportError::into_reply),
                reply,
            );
        }
        return settle(links.slaveof_no_one(), reply);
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
            settle(started.map_err(ImportError::into_reply), reply);
        }
        (Some(host), Some(port)) => settle(links.slaveof(&host, port, force), reply),
        (None, _) => reply.error("ERR Invalid master host"),
        (_, None) => reply.error("ERR Invalid master port"),
    }
}

fn tandem(server: &Arc<Server>, links: &Arc<Links>, args: &[&[u8]], reply: &mut Reply<'_>) -> Flow {
    let sub = args[1].to_ascii_lowercase();
    let number = |word: &[u8]| parse_i64(word).and_then(|n| u64::try_from(n).ok());
    match (sub.as_slice(), &args[2..]) {
        (b"status", [option]) if option.eq_ignore_ascii_case(b"full") => {
            let status = crate::report::status::full_status(server, links);
            reply.bulk(&serde_json::to_vec(&status).unwrap_or_default());
        }
        (b"status", words) => status(server, links, words, reply),
        (b"promote", [epoch, rest @ ..]) => match number(epoch) {
            Some(epoch) => return promote(server, links, epoch, rest),
            None => reply.error("ERR epoch is not a number"),
        },
        (b"demote", [epoch]) => {
            let epoch = number(epoch).unwrap_or(0);
            let result = server.instance.stop_writing(|meta| {
                meta.epoch = meta.epoch.max(epoch);
                meta.role = StoredRole::Waiting;
            });
            settle(result.map_err(|error| format!("ERR {error}")), reply);
        }
        (b"follow", [epoch, from, to]) => match (number(epoch), host(from), port(to)) {
            (Some(epoch), Some(host), Some(port)) => {
                settle(links.follow(epoch, Target { host, port }), reply);
            }
            _ => reply.error("ERR use TANDEM FOLLOW epoch host port"),
        },
        (b"peer", [none]) if none.eq_ignore_ascii_case(b"none") => {
            settle(links.set_peers(Vec::new()), reply);
        }
        (b"peer", words @ [_, _, _]) | (b"peers", words) => {
            let own = server.instance.meta().server_id;
            match peers(words, own) {
                Ok(peers) => settle(links.set_peers(peers), reply),
                Err(refusal) => reply.error(&refusal),
            }
        }
        (b"remove", [id, rest @ ..]) => {
            let is_forced = match rest {
                [] => false,
                [word] if word.eq_ignore_ascii_case(b"force") => true,
                _ => {
                    reply.error("ERR use TANDEM REMOVE server-id [FORCE]");
                    return Flow::Next;
                }
            };
            match server_id(id) {
                Ok(id) => return remove(server, links, id, is_forced),
                Err(refusal) => reply.error(&refusal),
            }
        }
        (b"import", words) => settle(super::import::run(server, words), reply),
        (b"resync", []) => settle(links.resync(None), reply),
        (b"resync", [id]) => match server_id(id) {
            Ok(id) => settle(links.resync(Some(id)), reply),
            Err(refusal) => reply.error(&refusal),
        },
        (b"members", ids) => {
            let ids: Vec<u32> = ids.iter().filter_map(|id| number(id)).map(|id| id as u32).collect();
            let result = server.instance.update(|meta| meta.members = ids);
            settle(result.map_err(|error| format!("ERR {error}")), reply);
        }
        (b"instances", ids) => {
            let ids: Vec<String> = ids.iter().map(|id| text(id)).collect();
            let result = links.set_siblings(&ids);
            settle(result.map_err(|error| format!("ERR {error}")), reply);
        }
        (b"disconnect", []) => {
            server.send_all(&|| Message::Disconnect);
            reply.ok();
        }
        _ => reply.error(
            "ERR unknown TANDEM subcommand; there are STATUS, PROMOTE, DEMOTE, FOLLOW, PEER, PEERS, MEMBERS, REMOVE, RESYNC, INSTANCES, DISCONNECT, RW, DIGEST, SLICEDIGESTS, KEYDIGESTS, BACKUP, RESTORE, IMPORT",
        ),
    }
    Flow::Next
}

/// `TANDEM STATUS [PROBE hang-timeout-ms]`. The operator marks its probes, which show that it reaches this instance.
fn status(server: &Server, links: &Links, words: &[&[u8]], reply: &mut Reply<'_>) {
    if !words.is_empty() {
        let timeout_ms = match words {
            [word, ms] if word.eq_ignore_ascii_case(b"probe") => parse_i64(ms),
            _ => None,
        };
        let Some(timeout_ms @ 100..=86_400_000) = timeout_ms else {
            return reply.error(
                "ERR use TANDEM STATUS [FULL | PROBE hang-timeout-ms], with at least 100 ms",
            );
        };
        let tenure = &server.instance.tenure;
        tenure.with(|it| it.probed(timeout_ms as u64, uptime_ms()));
    }
    let status = crate::report::status::status(server, links);
    reply.bulk(&serde_json::to_vec(&status).unwrap_or_default());
}

fn server_id(word: &[u8]) -> Result<u32, String> {
    let id = parse_i64(word).and_then(|id| u32::try_from(id).ok());
    id.filter(|id| (1..=SERVER_ID_MAX).contains(id))
        .ok_or_else(|| {
            format!(
                "ERR `{}` is not a server id; give a number from 1 to {SERVER_ID_MAX}",
                text(word).escape_default()
            )
        })
}

/// Parses host, port and server id of each peer, and optionally its password.
fn peers(mut words: &[&[u8]], own: u32) -> Result<Vec<Peer>, String> {
    let mut peers = Vec::new();
    while !words.is_empty() {
        let [at, to, id, rest @ ..] = words else {
            return Err("ERR use TANDEM PEERS [host port server-id [AUTH password]]...".to_owned());
        };
        let server_id = server_id(id)?;
        if server_id == own {
            return Err(format!(
                "ERR server id {own} is this group's own; name the other groups only"
            ));
        }
        let target = Target {
            host: host(at).ok_or("ERR Invalid master host")?,
            port: port(to).ok_or("ERR Invalid master port")?,
        };
        let (password, rest) = match rest {
            [word, password, rest @ ..] if word.eq_ignore_ascii_case(b"auth") => {
                (Secret::new(&text(password)), rest)
            }
            rest => (None, rest),
        };
        words = rest;
        peers.push(Peer {
            target,
            server_id,
            password,
        });
    }
    Ok(peers)
}

/// Fetches the records that only the group has, then removes it.
fn remove(server: &Arc<Server>, links: &Arc<Links>, server_id: u32, is_forced: bool) -> Flow {
    let (server, links) = (Arc::clone(server), Arc::clone(links));
    Flow::Elsewhere(Box::pin(async move {
        match removal::remove(&server.instance, &links, server_id, is_forced).await {
            Ok(()) => b"+OK\r\n".to_vec(),
            Err(refusal) => format!("-{refusal}\r\n").into_bytes(),
        }
    }))
}

/// Default timeout for collecting records before a promotion.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(1);

/// Collects the records of the named instances, then accepts writes.
fn promote(server: &Arc<Server>, links: &Arc<Links>, epoch: u64, words: &[&[u8]]) -> Flow {
    let mut targets = Vec::new();
    let mut deadline = PROMOTION_TIMEOUT;
    for pair in words.chunks(2) {
        let [word, value] = pair else { continue };
        if word.eq_ignore_ascii_case(b"from")
            && let Some((host, to)) = text(value).rsplit_once(':')
            && let Ok(port) = to.parse()
        {
            targets.push(Target {
                host: host.to_owned(),
                port,
            });
        } else if word.eq_ignore_ascii_case(b"timeout") {
            deadline = Duration::from_millis(parse_i64(value).unwrap_or(1000).max(0) as u64);
        }
    }
    let (server, links) = (Arc::clone(server), Arc::clone(links));
    Flow::Elsewhere(Box::pin(async move {
        let begun = Instant::now();
        let collected = if targets.is_empty() {
            0
        } else {
            links.collect(targets, deadline).await.records
        };
        match server.instance.become_writer(epoch) {
            Ok(origin) => {
                let body = serde_json::json!({
                    "epoch": epoch,
                    "incarnation": format!("{:016x}", origin.incarnation),
                    "collected_records": collected,
                    "elapsed_ms": begun.elapsed().as_millis() as u64,
                })
                .to_string();
                format!("${}\r\n{body}\r\n", body.len()).into_bytes()
            }
            Err(error) => format!("-{error}\r\n").into_bytes(),
        }
    }))
}
