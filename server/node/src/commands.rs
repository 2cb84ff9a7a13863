//! Runs a parsed command: admits it, and selects the module that implements it.
//!
//! ```text
//! run ─ admission ─ resolve ───────┬─ queued by MULTI ───────────────▶ transaction
//!                                  ├─ keys: one, several ────────────▶ data      (execute crate)
//!                                  ├─ the whole database ────────────▶ keyspace
//!                                  ├─ about the connection ──────────▶ connection
//!                                  └─ about the server ──────────────▶ admin, replication
//! ```

mod accounting;
mod acl;
mod admin;
mod admission;
mod atomic;
mod blocking;
mod bulk;
mod caching;
mod client;
mod cluster;
mod command_log;
mod compact;
mod compile;
mod confirm;
mod conflicts;
mod connection;
mod context;
pub(crate) mod cut_over;
mod data;
mod detached;
mod duplication;
mod edits;
mod eval;
mod failover;
mod feed;
mod flow;
mod functions;
mod holds;
mod hotkeys;
mod key_changes;
mod keyspace;
mod latency;
mod long_read;
mod memory;
mod migrate;
mod pattern_delete;
mod pubsub;
mod quorum;
mod replication;
mod resolve;
mod rw;
mod saving;
mod script_body;
mod scripting;
mod shards;
mod step;
mod store_errors;
mod tandem;
mod transaction;
mod uses;
mod wait;
mod waiters;

pub(crate) use data::access;
pub use data::flush_stats;
pub use flow::{Flow, Job, Successor, Wait};
pub(crate) use pubsub::end_departed_subscriptions;

use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use admission::{Client, Denial, admit};
use context::Context;
use std::ops::ControlFlow;
use std::sync::Arc;
use step::{Request, Step};
use tandem_proto::command::{
    CommandId, CommandSpec, Flags, Mode, refuse_arity, refuse_subcommand, refuse_unknown,
};
use tandem_proto::reply::Reply;
use tandem_proto::resp::ArgsView;
use tandem_store::StoreError;

/// Number of arguments, including the name, up to which a command needs no allocation for them.
const FEW_WORDS: usize = 8;

/// Runs a command and writes its reply. `turn.lookup` contains the result of its lookup.
pub fn run(
    server: &Arc<Server>,
    session: &mut Session,
    args: ArgsView<'_>,
    output: &mut Vec<u8>,
    turn: &mut Turn,
) -> Flow {
    let before = output.len();
    session.begin_command();
    let mut reply = Reply::new(output, session.protocol).bounded(turn.limits.output.hard_bytes);
    let (mut few, mut many) = ([&[][..]; FEW_WORDS], Vec::new());
    let args = if let Some(words) = few.get_mut(..args.len()) {
        words
            .iter_mut()
            .zip(args.iter())
            .for_each(|(word, arg)| *word = arg);
        words
    } else {
        many.extend(args.iter());
        &mut many[..]
    };
    let spec = turn.lookup.spec;
    // Transactions and the redaction of passwords use the original name.
    if !server.names.is_empty()
        && let Some(spec) = spec.filter(|spec| server.names.name_of(spec) != spec.name)
    {
        args[0] = spec.name.as_bytes();
    }
    turn.timing.is_quick = false;
    let is_tracking = session.caching.tracking.is_some();
    let mut context = Context {
        server,
        session,
        turn,
    };
    let flow = match admit_and_run(&mut context, spec, args, &mut reply) {
        Ok(flow) => flow,
        Err(denial) => match deny(&mut context, denial, args, &mut reply) {
            ControlFlow::Continue(flow) => flow,
            ControlFlow::Break(retry) => {
                session.postpone_command();
                return retry;
            }
        },
    };
    session.awaited.majority_since_ms = None;
    if is_tracking && !matches!(flow, Flow::RetryAfter(_)) {
        caching::end(session, spec);
    }
    if reply.is_cut() {
        return Flow::Abort;
    }
    if output.get(before) == Some(&b'-') {
        server.stats.commands.answered_error(&output[before..]);
    }
    if !matches!(
        flow,
        Flow::Spawn(_) | Flow::Blocked(_) | Flow::AwaitReply | Flow::RetryAfter(_)
    ) && !session.end_command()
    {
        let is_message = session.transaction.is_none()
            && output.get(before) != Some(&b'-')
            && spec.is_some_and(pubsub::answers_with_messages);
        if !is_message {
            output.truncate(before);
        }
    }
    flow
}

/// Runs or queues a command if it is admitted.
#[inline]
fn admit_and_run(
    context: &mut Context<'_>,
    spec: Option<&'static CommandSpec>,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<Flow, Denial> {
    let Some(spec) = spec else {
        return Err(Denial::Malformed);
    };
    let request = Request::new(spec, args);
    context.session.activity.last_command = Some(request.named);
    let needed_commit = context.session.awaited.needs_commit;
    admit(context, &mut Client, request)?;

    let session = &mut *context.session;
    if session.transaction.is_some() && spec.mode != Mode::Immediate {
        transaction::queue(context, request, reply);
        return Ok(Flow::Next);
    }
    // After the admission, which waits for a swap that is under way.
    session.follow_swaps(context.server);
    if session.caching.tracking.is_some() {
        caching::begin(context.server, session, spec, args);
    }
    let step = request.in_database(session.database);
    let start = reply.written().len();
    let flow = dispatch(context, step, reply);
    if !needed_commit && matches!(flow, Flow::Next) && confirm::has_read_committed(context, step) {
        context.session.awaited.needs_commit = false;
    }
    if spec.is_write() || spec.runs_script() || spec.id == CommandId::Exec {
        confirm::follow_writes(context, step);
    }
    if matches!(flow, Flow::RetryAfter(_)) {
        context.session.postpone_command();
    } else {
        let sent = reply.written().len().saturating_sub(start);
        accounting::ran(context, request, sent);
    }
    if reply.written().get(start) == Some(&b'-') {
        context.turn.timing.counts.failed(request.named.number());
    }
    Ok(flow)
}

/// Answers a command that is not admitted. Breaks if the command is to be repeated, and so has not ended.
#[cold]
fn deny(
    context: &mut Context<'_>,
    denial: Denial,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> ControlFlow<Flow, Flow> {
    let spec = context.turn.lookup.spec;
    let start = reply.written().len();
    let flow = match denial {
        Denial::Postponed => return ControlFlow::Break(Flow::RetryAfterPause),
        Denial::Throttled => return ControlFlow::Break(Flow::Throttled),
        Denial::Delayed(wait) => {
            let delay = Box::pin(async move {
                tokio::time::sleep(wait).await;
                Vec::new()
            });
            return ControlFlow::Break(Flow::RetryAfter(delay));
        }
        Denial::Malformed => {
            refuse_malformed(spec, args, reply);
            note_refusal(context.session, spec, context.turn);
            Flow::Next
        }
        Denial::Refused(refusal) => {
            reply.refusal(&refusal);
            note_refusal(context.session, spec, context.turn);
            Flow::Next
        }
        Denial::Disconnected(refusal) => {
            reply.refusal(&refusal);
            Flow::Close
        }
        Denial::Dismissed => Flow::Close,
    };
    context.session.awaited.detached = None;
    context.session.awaited.search = None;
    migrate::abandon(context.session, reply, start);
    ControlFlow::Continue(flow)
}

fn refuse_malformed(spec: Option<&CommandSpec>, args: &[&[u8]], reply: &mut Reply<'_>) {
    match spec {
        None => refuse_unknown(args.iter().copied(), reply),
        Some(spec) if !spec.accepts(args.len()) => refuse_arity(spec, reply),
        Some(spec) => {
            refuse_subcommand(spec, args, reply);
        }
    }
}

/// Counts a rejected command, and spoils its transaction.
#[cold]
fn note_refusal(session: &mut Session, spec: Option<&CommandSpec>, turn: &Turn) {
    if spec.is_some_and(|spec| spec.id == CommandId::Exec) {
        session.transaction = None;
        session.watched.clear();
    } else if let Some(transaction) = &mut session.transaction {
        transaction.broken = true;
    }
    if spec.is_some()
        && let Some(named) = session.activity.last_command
    {
        turn.timing.counts.rejected(named.number());
    }
}

/// Runs a command in the module that implements it.
#[inline]
fn dispatch(context: &mut Context<'_>, step: Step<'_>, reply: &mut Reply<'_>) -> Flow {
    let server = context.server;
    let start = reply.written().len();
    uses::count(server, context.session, step, context.turn);
    let done = if step.spec.flags.contains(Flags::BLOCKING) {
        blocking::run(context, step, reply)
    } else if detached::may_be_long(step) {
        detached::run(context, step, reply)
    } else if step.spec.mode == Mode::Data {
        data::run(context, step, reply).map(|()| Flow::Next)
    } else {
        run_non_data(context, step, reply)
    };
    if let Some(restored) = uses::complete(server, step, context.turn.now, reply, start)
        && done.is_ok()
    {
        restored.apply(server);
    }
    done.unwrap_or_else(|error| {
        reply.rewind(start);
        resolve::refuse_or_redirect(server, Some(context.session), &error, reply);
        Flow::Next
    })
}

fn run_non_data(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    use CommandId as Id;
    let server = context.server;
    let Step { spec, args, .. } = step;
    match spec.id {
        Id::Scan
        | Id::ClusterScan
        | Id::Keys
        | Id::RandomKey
        | Id::DbSize
        | Id::FlushDb
        | Id::FlushAll
        | Id::SwapDb => keyspace::run(context, step, reply),
        Id::Multi | Id::Exec | Id::Discard | Id::Watch | Id::Unwatch => {
            transaction::run(context, step, reply).map(|()| Flow::Next)
        }
        _ if spec.runs_script() => eval::run(context, step, reply),
        Id::PkPatternMatchDel => pattern_delete::run(context, step, reply),
        Id::Migrate => migrate::run(context, step, reply),
        Id::Script => {
            scripting::run_alone(context, args, reply);
            Ok(Flow::Next)
        }
        Id::Function => functions::run(context, step, reply).map(|()| Flow::Next),
        _ if spec.mode == Mode::PubSub => {
            pubsub::run(context, step, reply);
            Ok(Flow::Next)
        }
        Id::Ping
        | Id::Echo
        | Id::Hello
        | Id::Auth
        | Id::Select
        | Id::Client
        | Id::Quit
        | Id::Reset => Ok(connection::run(context, step, reply)),
        Id::Wait | Id::WaitAof | Id::WaitSites => {
            Ok(wait::run(server, context.session, spec.id, args, reply))
        }
        Id::Save | Id::BgSave | Id::BgRewriteAof | Id::LastSave => {
            Ok(saving::run(server, spec.id, args, reply))
        }
        Id::ReplConf => Ok(feed::configure(context.session, args, reply)),
        Id::PSync | Id::Sync => Ok(feed::follow(server, context.session, args, reply)),
        Id::Cluster if let Some(flow) = cut_over::relay(server, args, context.session.protocol) => {
            Ok(flow)
        }
        Id::Cluster if cluster::reads_keys(step) && server.speaks_cluster() => {
            cluster::KEYS_IN_SLOT.run(context, step, reply)
        }
        Id::Tandem => Ok(tandem::run(server, context.session, args, reply)),
        Id::SlaveOf | Id::ReplicaOf | Id::Role | Id::Failover | Id::Dup => {
            Ok(replication::run(server, spec.id, args, false, reply))
        }
        _ => admin::run(context, step, reply),
    }
}
