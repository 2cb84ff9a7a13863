//! `REPLCONF`, `PSYNC` and `SYNC`, with which Redis and its tools ask for the [feed](crate::feed).

use super::flow::Flow;
use crate::feed::follower::{Follower, Options, Request};
use crate::feed::outlet::Outlet;
use crate::state::server::Server;
use crate::state::session::{Replies, Session};
use std::sync::Arc;
use tandem_execute::Dialect;
use tandem_proto::number::parse_i64;
use tandem_proto::reply::Reply;
use tandem_proto::{Code, Refusal};

/// `REPLCONF [option value]...`
pub(super) fn configure(session: &mut Session, args: &[&[u8]], reply: &mut Reply<'_>) -> Flow {
    if args
        .get(1)
        .is_some_and(|it| it.eq_ignore_ascii_case(b"ack"))
    {
        // An acknowledgement has no reply.
        if let Some(outlet) = &session.feed.outlet {
            outlet.acknowledge();
        }
        return Flow::Next;
    }
    match parse(session.feed.options, &args[1..]) {
        Ok(options) => {
            session.feed.options = options;
            reply.ok();
        }
        Err(refusal) => reply.refusal(&refusal),
    }
    Flow::Next
}

fn parse(mut options: Options, words: &[&[u8]]) -> Result<Options, Refusal> {
    for pair in words.chunks(2) {
        let [name, value] = pair else {
            return Err(Refusal::SYNTAX);
        };
        let [name, value] = [name, value].map(|it| it.escape_ascii().to_string().to_lowercase());
        match (name.as_str(), value.as_str()) {
            ("capa", "eof") => options.accepts_end_mark = true,
            // These describe the client, and ask for nothing.
            ("capa" | "listening-port" | "ip-address", _) => {}
            ("rdb-only", "0" | "1") => options.is_snapshot_only = value == "1",
            ("allow-stale", "0" | "1") => options.allows_stale = value == "1",
            ("rdb-filter-only", "functions") => options.omits_keys = true,
            // Only Valkey sends its version.
            ("version", _) => {
                let major = value.split('.').next().and_then(|it| it.parse().ok());
                options.dialect = match major {
                    Some(9u32..) => Dialect::Valkey,
                    _ => Dialect::Redis,
                };
            }
            _ => {
                return Err(Refusal::err(format!(
                    "Unrecognized REPLCONF option: {name}"
                )));
            }
        }
    }
    Ok(options)
}

/// `PSYNC replicationid offset` and `SYNC`
pub(super) fn follow(
    server: &Server,
    session: &mut Session,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Flow {
    if let Err(refusal) = start(server, session, args) {
        reply.refusal(&refusal);
    }
    Flow::Next
}

fn start(server: &Server, session: &mut Session, args: &[&[u8]]) -> Result<(), Refusal> {
    let request = match args {
        [_] => Request::Sync,
        [_, id, offset] => {
            let next = parse_i64(offset).ok_or(Refusal::NOT_INTEGER)?;
            let held = u64::try_from(next).ok().and_then(|it| it.checked_sub(1));
            Request::PSync(held.map(|held| (id.escape_ascii().to_string(), held)))
        }
        _ => {
            return Err(Refusal::err(
                "PSYNC FAILOVER is not supported; use REPLICAOF NO ONE on the follower",
            ));
        }
    };
    let (instance, options) = (&server.instance, session.feed.options);
    if session.feed.outlet.is_some() {
        return Err(Refusal::err("this connection already receives the feed"));
    }
    if options.omits_keys && !options.is_snapshot_only {
        return Err(Refusal::err(
            "a filtered snapshot cannot be followed; send REPLCONF rdb-only 1 first",
        ));
    }
    // Redis tries again after errors that begin like these.
    if instance
        .store
        .opened()
        .any(|it| it.has_holes() || it.is_resyncing())
        || instance.lost_database().is_some()
    {
        return Err(Refusal::fixed(
            Code::Loading,
            "this instance lacks data until its resync ends; try again",
        ));
    }
    if instance.import.is_active() && !options.is_snapshot_only {
        return Err(Refusal::fixed(
            Code::NoMasterLink,
            "this instance imports from Redis; end the import first",
        ));
    }
    let outlet = Arc::new(Outlet::new(Arc::clone(&session.inbox), session.ticket()));
    let follower = Follower {
        instance: Arc::clone(instance),
        feed: Arc::clone(&server.feed),
        outlet: Arc::clone(&outlet),
        client: session.id,
        options,
        request,
    };
    let thread = std::thread::Builder::new().name("follower".to_owned());
    if thread.spawn(move || follower.run()).is_err() {
        return Err(Refusal::err(
            "failed to start a thread for the follower; try again",
        ));
    }
    // A reply would corrupt the feed.
    (session.feed.outlet, session.activity.replies) = (Some(outlet), Replies::Off);
    Ok(())
}
