//! Runs a parsed command: checks permissions and selects the module that implements it.
//!
//! ```text
//! run ─ lookup, arity, auth, role ─┬─ queued by MULTI ───────────────▶ transaction
//!                                  ├─ keys: one, several ────────────▶ data      (execute crate)
//!                                  ├─ the whole database ────────────▶ keyspace
//!                                  ├─ about the connection ──────────▶ connection
//!                                  └─ about the server ──────────────▶ admin, replication
//! ```

mod accounting;
mod acl;
mod admin;
mod atomic;
mod blocking;
mod bulk;
mod caching;
mod client;
mod cluster;
mod command_log;
mod compact;
mod compile;
mod conflicts;
mod connection;
mod data;
mod duplication;
mod eval;
mod failover;
mod feed;
mod flow;
mod functions;
pub(crate) mod hand_over;
mod hotkeys;
mod journal;
mod keyspace;
mod latency;
mod long_read;
mod memory;
mod migrate;
mod pause;
mod pubsub;
mod quorum;
mod replication;
mod rw;
mod saving;
mod scripting;
mod shards;
mod slots;
mod stale_writes;
mod step;
mod store_errors;
mod tandem;
mod throttling;
mod transaction;
mod uses;
mod wait;
mod waiters;

pub(crate) use data::access;
pub use data::flush_stats;
pub use flow::{Flow, Job, Successor, Wait};
pub(crate) use pubsub::end_departed_subscriptions;

use crate::auth::login::CHANGE_PERIOD;
use crate::instance::patience::{Patience, Stake};
use crate::state::clients::Access;
use crate::state::server::Server;
use crate::state::session::{FULL, Login, Session};
use crate::state::turn::Turn;
use slots::Detour;
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use step::Step;
use tandem_link::quorum::Gate;
use tandem_link::tenure::WriteVerdict;
use tandem_proto::command::{
    CommandId, CommandSpec, Flags, Named, refuse_arity, refuse_subcommand, refuse_unknown,
};
use tandem_proto::reply::Reply;
use tandem_proto::resp::ArgsView;
use tandem_store::StoreError;
use tandem_store::hash::KEY_BYTES_MAX;

/// Arguments of a command, including its name.
type Words<'a> = SmallVec<[&'a [u8]; 8]>;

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
    let mut args: Words<'_> = args.iter().collect();
    let spec = turn.lookup.spec;
    // Transactions and the redaction of passwords use the original name.
    if !server.names.is_empty()
        && let Some(spec) = spec.filter(|spec| server.names.name_of(spec) != spec.name)
    {
        args[0] = spec.name.as_bytes();
    }
    turn.timing.is_quick = false;
    let is_tracking = session.caching.tracking.is_some();
    let flow = match admit(server, session, spec, &args, &mut reply, turn) {
        Admission::Postponed => return postpone(session, Flow::RetryAfterPause),
        Admission::Throttled => return postpone(session, Flow::Throttled),
        Admission::Delayed(wait) => {
            let delay = Box::pin(async move {
                tokio::time::sleep(wait).await;
                Vec::new()
            });
            return postpone(session, Flow::RetryAfter(delay));
        }
        Admission::Refused => {
            migrate::abandon(session, &mut reply, before);
            note_refusal(session, spec, turn);
            Flow::Next
        }
        Admission::Disconnected(reason) => {
            reply.error(reason);
            migrate::abandon(session, &mut reply, before);
            Flow::Close
        }
        Admission::Dismissed => {
            migrate::abandon(session, &mut reply, before);
            Flow::Close
        }
        Admission::Granted(Named { spec, .. })
            if session.transaction.is_some() && !transaction::is_immediate(spec.id) =>
        {
            let bytes_max = turn.limits.request_bytes_max;
            transaction::queue(session, spec, &args, &mut reply, bytes_max);
            Flow::Next
        }
        Admission::Granted(named) => {
            // After the admission, which waits for a swap that is under way.
            session.follow_swaps(server);
            if is_tracking {
                caching::begin(server, session, named.spec, &args);
            }
            let flow = dispatch(server, session, named.spec, &args, &mut reply, turn);
            if matches!(flow, Flow::RetryAfter(_)) {
                session.postpone_command();
            } else {
                let sent = reply.written().len().saturating_sub(before);
                accounting::ran(server, session, named, &args, sent, turn);
            }
            if reply.written().get(before) == Some(&b'-') {
                turn.timing.counts.failed(named.number());
            }
            flow
        }
    };
    session.awaited.majority_since_ms = None;
    if is_tracking {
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
    ) && !session.takes_reply()
    {
        let is_message = session.transaction.is_none()
            && output.get(before) != Some(&b'-')
            && spec.is_some_and(|spec| pubsub::answers_with_messages(spec.id));
        if !is_message {
            output.truncate(before);
        }
    }
    flow
}

fn postpone(session: &mut Session, retry: Flow) -> Flow {
    session.postpone_command();
    retry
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
    if let Some(named) = session.activity.last_command.filter(|_| spec.is_some()) {
        turn.timing.counts.rejected(named.number());
    }
}

/// Result of the permission check.
enum Admission {
    Granted(Named),
    /// Rejected. The reply contains the reason.
    Refused,
    /// To be repeated after the end of a pause.
    Postponed,
    /// To be repeated when the write rate allows it.
    Throttled,
    /// To be repeated after this time.
    Delayed(Duration),
    /// Rejected with this error. The connection is closed.
    Disconnected(&'static str),
    /// Rejected without a reply. The connection is closed.
    Dismissed,
}

#[inline]
fn admit(
    server: &Server,
    session: &mut Session,
    spec: Option<&'static CommandSpec>,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
    turn: &mut Turn,
) -> Admission {
    let Some(spec) = spec else {
        refuse_unknown(args.iter().copied(), reply);
        return Admission::Refused;
    };
    let named = Named::of(spec, args);
    session.activity.last_command = Some(named);
    if session.access == Access::Administrator
        && !admin::serves_administrator(server, session, spec)
    {
        server.stats.rejected.fetch_add(1, Ordering::Relaxed);
        return Admission::Disconnected(FULL);
    }
    if !spec.accepts(args.len()) {
        refuse_arity(spec, reply);
        return Admission::Refused;
    }
    if refuse_subcommand(spec, args, reply) {
        return Admission::Refused;
    }
    if (session.awaited.user_change.is_some() || spec.flags.contains(Flags::NO_AUTH))
        && acl::awaits_users(server, session, args)
    {
        return wait_for_users(session, turn);
    }
    if let Some(admission) = limit_rate(server, session, spec, args, reply, turn) {
        return admission;
    }
    if server.scripts.is_busy() && !scripting::runs_while_busy(spec.id, args) {
        let is_function = server.scripts.busy().is_some_and(|busy| busy.is_function);
        reject(spec, scripting::busy_reason(is_function), reply);
        return Admission::Refused;
    }
    let is_long = |word: &&[u8]| word.len() > KEY_BYTES_MAX;
    // Checking the length of every argument is cheaper than locating the keys.
    if args.iter().any(is_long)
        && let Some(long) = spec.keys_in(args).find(is_long)
    {
        data::refuse_long(long, reply);
        return Admission::Refused;
    }
    if session.user.login != Login::Unrestricted
        && refuse_unauthorized(server, session, named, args, reply)
    {
        return Admission::Refused;
    }
    if pubsub::is_listening_in_resp2(session) && !pubsub::is_allowed_while_listening(spec.id) {
        reply.error_display(format_args!(
            "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed \
             in this context",
            spec.name
        ));
        return Admission::Refused;
    }
    if server.instance.shards.is_enabled() {
        let slot = turn.lookup.slot;
        let is_writing_script = || eval::declares_writes(server, spec, args, turn) == Some(true);
        match slots::route(server, session, spec, args, slot, is_writing_script) {
            Ok(()) => {}
            Err(Detour::Wait(time)) => return Admission::Delayed(time),
            Err(Detour::Refuse(error)) => {
                reply.error(&error);
                return Admission::Refused;
            }
        }
    } else if server.instance.succession.is_complete()
        && let Some(error) = hand_over::redirection(server, named, args)
    {
        reply.error(&error);
        return Admission::Refused;
    }
    admit_now(server, session, named, args, reply, turn)
}

/// Applies the write rate and the configured limits. Returns `None` if the command may go on.
#[inline]
fn limit_rate(
    server: &Server,
    session: &mut Session,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
    turn: &mut Turn,
) -> Option<Admission> {
    // The second run of `MIGRATE` was counted with the first.
    if !session.user.login.is_valid() || session.migration.is_some() {
        return None;
    }
    if !turn.allowance.admits(&server.instance.pressure)
        && throttling::needs_allowance(server, session, spec, args, turn)
    {
        return Some(Admission::Throttled);
    }
    if !server.rate_limits.is_active() && session.activity.penalty.is_none() {
        return None;
    }
    match throttling::check(server, session, spec, args, turn) {
        Ok(wait) => wait.map(Admission::Delayed),
        Err(reason) => {
            reply.error(reason);
            Some(Admission::Refused)
        }
    }
}

/// Delays a command until a majority has a change of users, or the client has waited for too long.
#[cold]
fn wait_for_users(session: &mut Session, turn: &Turn) -> Admission {
    let quorum = &turn.quorum;
    let awaited = &mut session.awaited;
    let since_ms = *awaited.majority_since_ms.get_or_insert(quorum.uptime_ms);
    if !quorum.is_overdue(since_ms, Stake::Nothing) {
        Admission::Delayed(CHANGE_PERIOD)
    } else if quorum.patience == Patience::Long {
        Admission::Dismissed
    } else {
        Admission::Disconnected(
            "MASTERDOWN no majority of the group has confirmed a change of users; try again",
        )
    }
}

/// Checks whether a valid and permitted command can run in the current state of the server.
#[inline]
fn admit_now(
    server: &Server,
    session: &mut Session,
    named: Named,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
    turn: &mut Turn,
) -> Admission {
    let spec = named.spec;
    let publishes = spec.is_write() && server.frontend.notifier.is_on();
    if (publishes || spec.flags.contains(Flags::PUBSUB))
        && session.transaction.is_none()
        && server.has_publication_backlog()
    {
        return Admission::Postponed;
    }
    if server
        .paused()
        .is_some_and(|paused| pause::has_to_wait(server, session, paused, spec, args, turn))
    {
        return Admission::Postponed;
    }
    let shows_data = quorum::shows_data(spec, args);
    if shows_data && turn.quorum.gate != Gate::Open {
        if quorum::waits_for_majority(server, spec, turn.quorum.gate) {
            let now_ms = turn.quorum.uptime_ms;
            session.awaited.majority_since_ms.get_or_insert(now_ms);
            return Admission::Postponed;
        }
        if let Some(refusal) = quorum::refusal(server, spec) {
            reject(spec, refusal, reply);
            return Admission::Refused;
        }
    }
    if session.writer.doubt.is_some() || turn.timing.clock > turn.stalls_at {
        match stale_writes::judge(server, session, spec, args, turn) {
            WriteVerdict::Run => {}
            WriteVerdict::Wait => return Admission::Postponed,
            WriteVerdict::Discard if server.instance.closes_silently() => {
                return Admission::Dismissed;
            }
            WriteVerdict::Discard => return Admission::Disconnected(stale_writes::DISCARDED),
        }
    }
    if spec.is_write() {
        if let Err(refusal) = quorum::check_write(server, spec) {
            // The role was lost during this turn. The next one would have closed the connection.
            let instance = &server.instance;
            if session.route.is_rw && !instance.routing.serves() && instance.closes_silently() {
                return Admission::Dismissed;
            }
            reply.error(&refusal);
            return Admission::Refused;
        }
        if let Some(refusal) = server.eviction.refusal(&server.instance)
            && spec.flags.contains(Flags::DENYOOM)
        {
            reply.error(refusal);
            return Admission::Refused;
        }
        if server.instance.catalog.is_in_use()
            && duplication::refuses_write(server, session, spec.id, reply)
        {
            return Admission::Refused;
        }
        session.mark_writer(server);
    }
    if server.is_stale() && !spec.flags.contains(Flags::STALE) {
        reply.error(server.stale_reason());
        return Admission::Refused;
    }
    if shows_data {
        session.awaited.shown.get_or_insert(turn.quorum.generation);
    }
    if !spec.is_write() && !spec.flags.contains(Flags::READONLY) {
        session.awaited.stake = Stake::SideEffect;
    }
    Admission::Granted(named)
}

/// Rejects a command that the user may not run. Returns whether it did.
#[inline(never)]
fn refuse_unauthorized(
    server: &Server,
    session: &Session,
    named: Named,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> bool {
    let context = if session.transaction.is_some() {
        "multi"
    } else {
        "toplevel"
    };
    let result = session.authorize(server, named, args, context);
    result
        .inspect_err(|reason| reject(named.spec, reason, reply))
        .is_err()
}

/// Writes an error. A rejected `EXEC` discards its transaction.
#[cold]
fn reject(spec: &CommandSpec, reason: &str, reply: &mut Reply<'_>) {
    if spec.id == CommandId::Exec {
        reply.error_display(format_args!(
            "EXECABORT Transaction discarded because of: {reason}"
        ));
    } else {
        reply.error(reason);
    }
}

/// Runs a command in the module that implements it.
#[inline]
fn dispatch(
    server: &Arc<Server>,
    session: &mut Session,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
    turn: &mut Turn,
) -> Flow {
    let start = reply.written().len();
    let step = Step {
        spec,
        args,
        database: session.database,
    };
    uses::count(server, session, step, turn);
    let done = if spec.flags.contains(Flags::BLOCKING) {
        blocking::run(server, session, spec, args, reply, turn)
    } else if tandem_execute::is_data_command(spec.id) {
        data::run(server, session, spec, args, reply, turn).map(|()| Flow::Next)
    } else {
        run_non_data(server, session, spec, args, reply, turn)
    };
    if let Some(restored) = uses::complete(server, step, turn.now, reply, start)
        && done.is_ok()
    {
        restored.apply(server);
    }
    done.unwrap_or_else(|error| {
        reply.rewind(start);
        slots::refuse_or_redirect(server, Some(session), &error, reply);
        Flow::Next
    })
}

fn run_non_data(
    server: &Arc<Server>,
    session: &mut Session,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
    turn: &mut Turn,
) -> Result<Flow, StoreError> {
    use CommandId as Id;
    match spec.id {
        Id::Scan
        | Id::ClusterScan
        | Id::Keys
        | Id::RandomKey
        | Id::DbSize
        | Id::FlushDb
        | Id::FlushAll
        | Id::SwapDb => keyspace::run(server, session, spec.id, args, reply, turn),
        Id::Multi | Id::Exec | Id::Discard | Id::Watch | Id::Unwatch => {
            transaction::run(server, session, spec.id, args, reply, turn).map(|()| Flow::Next)
        }
        Id::Eval | Id::EvalRo | Id::EvalSha | Id::EvalShaRo | Id::FCall | Id::FCallRo => {
            eval::run(server, session, spec, args, reply, turn)
        }
        Id::Migrate => migrate::run(server, session, args, reply, turn),
        Id::Script => {
            scripting::run(server, args, reply, turn);
            Ok(Flow::Next)
        }
        Id::Function => functions::run(server, session, args, reply, turn).map(|()| Flow::Next),
        Id::Subscribe
        | Id::PSubscribe
        | Id::SSubscribe
        | Id::Unsubscribe
        | Id::PUnsubscribe
        | Id::SUnsubscribe
        | Id::Publish
        | Id::SPublish
        | Id::PubSub => {
            pubsub::run(server, session, spec.id, args, reply);
            Ok(Flow::Next)
        }
        Id::Ping
        | Id::Echo
        | Id::Hello
        | Id::Auth
        | Id::Select
        | Id::Client
        | Id::Quit
        | Id::Reset => Ok(connection::run(server, session, spec.id, args, reply)),
        Id::Wait | Id::WaitAof => Ok(wait::run(server, session, spec.id, args, reply)),
        Id::Save | Id::BgSave | Id::BgRewriteAof | Id::LastSave => {
            Ok(saving::run(server, spec.id, args, reply))
        }
        Id::ReplConf => Ok(feed::configure(session, args, reply)),
        Id::PSync | Id::Sync => Ok(feed::follow(server, session, args, reply)),
        Id::Cluster if let Some(flow) = hand_over::relay(server, args, session.protocol) => {
            Ok(flow)
        }
        Id::Cluster if cluster::reads_keys(args) && server.speaks_cluster() => {
            cluster::KEYS_IN_SLOT.run(server, session, args, reply, turn)
        }
        Id::Tandem => Ok(tandem::run(server, session, args, reply)),
        Id::SlaveOf | Id::ReplicaOf | Id::Role | Id::Failover | Id::Dup => {
            Ok(replication::run(server, spec.id, args, reply))
        }
        _ => admin::run(server, session, spec.id, args, reply, turn),
    }
}
