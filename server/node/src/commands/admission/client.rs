//! Admission of the commands that a client sends.

use super::caller::Caller;
use super::checks::{
    check_imported, check_key_sizes, is_too_stale, is_well_formed, needs_whole_data,
};
use super::denial::Denial;
use super::{majority, pause, stale_writes, throttling};
use crate::commands::context::Context;
use crate::commands::pubsub::is_listening_in_resp2;
use crate::commands::scripting::busy_reason;
use crate::commands::step::Request;
use crate::commands::{resolve, store_errors};
use crate::state::clients::Access;
use crate::state::server::Server;
use crate::state::session::{FULL, Login, Session};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tandem_instance::freshness::Service;
use tandem_instance::patience::Stake;
use tandem_link::quorum::Gate;
use tandem_proto::command::{CommandId, CommandSpec, Flags, Rules};
use tandem_proto::{Code, Refusal};
use tandem_store::StoreError;

/// A client, inside or outside of `MULTI`.
pub(crate) struct Client;

impl Caller for Client {
    type Denial = Denial;

    #[inline]
    fn check_request(&self, context: &mut Context<'_>, request: Request<'_>) -> Result<(), Denial> {
        let server = context.server;
        let session = &*context.session;
        let spec = request.spec();
        if session.access == Access::Administrator {
            check_reserved_place(server, session, spec)?;
        }
        if !is_well_formed(request) {
            return Err(Denial::Malformed);
        }
        if session.route.is_rw && server.instance.routing.refuses() {
            check_standby(session, request)?;
        }
        if session.awaited.user_change.is_some() || spec.flags.contains(Flags::NO_AUTH) {
            majority::check_users(context, request.args)?;
        }
        throttling::check(context, request)?;
        if server.scripts.is_busy() && !request.named.has_rule(Rules::WHILE_BUSY) {
            let is_function = server.scripts.busy().is_some_and(|busy| busy.is_function);
            return Err(Denial::aborting(spec, busy_reason(is_function)));
        }
        check_key_sizes(request).map_err(Denial::Refused)
    }

    fn name_in_acl_log(session: &Session) -> &'static str {
        if session.transaction.is_some() {
            "multi"
        } else {
            "toplevel"
        }
    }

    fn unauthorized(spec: &CommandSpec, refusal: Refusal) -> Denial {
        Denial::aborting(spec, refusal)
    }

    #[inline]
    fn check_situation(
        &mut self,
        context: &mut Context<'_>,
        request: Request<'_>,
    ) -> Result<(), Denial> {
        let spec = request.spec();
        if is_listening_in_resp2(context.session) && !spec.rules.contains(Rules::WHILE_SUBSCRIBED) {
            return Err(not_while_subscribed(spec).into());
        }
        if context.server.instance.routing.is_newcomer() && !context.session.route.is_tool {
            check_newcomer(request)?;
        }
        if is_former_client(context) {
            check_former_client(request)?;
        }
        if context.server.instance.service() != Service::Open {
            check_return(context.server, spec)?;
        }
        if context.server.instance.first_copy.is_begun() {
            check_first_copy(context.server, request)?;
        }
        resolve::route(context, request)?;
        if waits_for_subscribers(context, spec) {
            return Err(Denial::Postponed);
        }
        if let Some(paused) = context.server.paused()
            && pause::has_to_wait(context, paused, request)
        {
            context.session.awaited.pause = Some(paused);
            return Err(Denial::Postponed);
        }
        if context.turn.quorum.gate != Gate::Open && spec.shows_data(request.args) {
            majority::check_gate(context, spec)?;
        }
        if context.session.writer.doubt.is_some() || stale_writes::has_stalled(context.turn) {
            stale_writes::check(context, request)?;
        }
        Ok(())
    }

    #[inline]
    fn check_role(&self, context: &Context<'_>) -> Result<(), Denial> {
        let server = context.server;
        if server.site_hold.refuses()
            && server.site_hold.is_undecided()
            && server.instance.is_writable()
        {
            return Err(Denial::Postponed);
        }
        let checked = server.accepts_writes();
        checked.map_err(|refusal| deny_write(context, refusal))
    }

    #[inline]
    fn lack_of_room(&self, server: &Server) -> Option<&'static Refusal> {
        server.eviction.refusal(&server.instance)
    }

    #[inline]
    fn begin_write(&mut self, context: &Context<'_>, spec: &CommandSpec) -> Result<(), Denial> {
        if context.server.instance.catalog.is_in_use() {
            check_duplication(context, spec)?;
        }
        Ok(())
    }

    /// Also records what the reply has to wait for in quorum mode.
    #[inline]
    fn conclude(&self, context: &mut Context<'_>, request: Request<'_>) -> Result<(), Denial> {
        let spec = request.spec();
        if is_too_stale(context.server, spec) {
            return Err(context.server.stale_reason().into());
        }
        check_imported(context.server, request)?;
        context.session.route.changes_roles |= spec.rules.contains(Rules::CHANGES_ROLE);
        let awaited = &mut context.session.awaited;
        if spec.shows_data(request.args) {
            awaited.show(context.turn.quorum.generation);
        }
        if !spec.is_write() && !spec.flags.contains(Flags::READONLY) {
            awaited.stake = Stake::SideEffect;
        }
        Ok(())
    }
}

/// Disconnects a client beyond `maxclients` as soon as it turns out not to be an administrator.
#[cold]
fn check_reserved_place(
    server: &Server,
    session: &Session,
    spec: &CommandSpec,
) -> Result<(), Denial> {
    let administers = spec.flags.contains(Flags::ADMIN) || spec.rules.contains(Rules::PROBE);
    if administers && session.user.login == Login::Unrestricted {
        server.clients.administers(session.id);
    }
    if administers || spec.rules.contains(Rules::HANDSHAKE) {
        return Ok(());
    }
    server.stats.rejected.fetch_add(1, Ordering::Relaxed);
    Err(Denial::Disconnected(FULL))
}

/// Delays or refuses a command that needs current data, or by which a client checks the health of the server.
#[cold]
fn check_return(server: &Server, spec: &CommandSpec) -> Result<(), Denial> {
    let has = |flag| spec.flags.contains(flag);
    if has(Flags::ADMIN) || (has(Flags::STALE) && !spec.runs_script()) {
        return Ok(());
    }
    let instance = &server.instance;
    match (instance.service(), instance.freshness.wait()) {
        (Service::Open, _) => Ok(()),
        (Service::Refused, Some(wait)) => {
            let text = format!("this instance is not current: {wait}");
            Err(Refusal::new(Code::Loading, text).into())
        }
        // Without a reason, the service is about to open.
        (Service::Delayed | Service::Refused, _) => Err(Denial::Postponed),
    }
}

/// Delays or refuses a read on a new replica that has only a part of the data.
#[cold]
fn check_first_copy(server: &Server, request: Request<'_>) -> Result<(), Denial> {
    /// Most copies from the log are over before clients get an error.
    const DELAY_MAX: Duration = Duration::from_secs(2);
    if !needs_whole_data(request) {
        return Ok(());
    }
    match server.instance.time_in_first_copy() {
        None => Ok(()),
        Some(time) if time < DELAY_MAX => Err(Denial::Postponed),
        Some(_) => Err(Refusal::fixed(
            Code::Loading,
            "this replica has not received all data yet; read from the primary",
        )
        .into()),
    }
}

#[cold]
fn not_while_subscribed(spec: &CommandSpec) -> Refusal {
    Refusal::err(format_args!(
        "Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed \
         in this context",
        spec.name
    ))
}

/// Whether a command could add messages or keyspace events while too many are undelivered.
#[inline]
fn waits_for_subscribers(context: &Context<'_>, spec: &CommandSpec) -> bool {
    let server = context.server;
    let causes_events = spec.is_write() && server.frontend.notifier.is_on();
    (causes_events || spec.flags.contains(Flags::PUBSUB))
        && context.session.transaction.is_none()
        && server.has_publication_backlog()
}

/// Disconnects a client of an `rw-port` that refuses clients. A shard keeps that port open for the other shards and for
/// tools, which log in and send `TANDEM`.
#[cold]
fn check_standby(session: &Session, request: Request<'_>) -> Result<(), Denial> {
    let spec = request.spec();
    let is_tool = session.route.is_tool || spec.id == CommandId::Tandem;
    let uses_data = spec.is_write() || spec.shows_data(request.args);
    if is_tool || !(uses_data || spec.id == CommandId::Ping) {
        return Ok(());
    }
    Err(Denial::Disconnected(Refusal::fixed(
        Code::ReadOnly,
        "another cluster is the writer; connect to that one, or read through the client port",
    )))
}

/// Refuses reads from a voter that has none of its group's data. It may have the address of a lost primary.
#[cold]
fn check_newcomer(request: Request<'_>) -> Result<(), Denial> {
    let spec = request.spec();
    if spec.is_write() || !spec.shows_data(request.args) || spec.flags.contains(Flags::STALE) {
        return Ok(());
    }
    let text = "this instance has no data yet, and waits for the others in sync-voters";
    Err(Refusal::fixed(Code::MasterDown, text).into())
}

/// Whether the client may take this replica for the primary. A tool means this very instance.
#[inline]
fn is_former_client(context: &Context<'_>) -> bool {
    let route = &context.session.route;
    let routing = &context.server.instance.routing;
    routing.is_former_client(route.opened_ms) && !route.is_tool
}

/// Disconnects a client that may take this replica for the primary, before it gets old data. Its writes are left to
/// [`deny_write`].
#[cold]
fn check_former_client(request: Request<'_>) -> Result<(), Denial> {
    let spec = request.spec();
    if !spec.is_write() && spec.shows_data(request.args) && spec.id != CommandId::Tandem {
        return Err(Denial::Dismissed);
    }
    Ok(())
}

/// Decides how a client learns that its write is refused.
///
/// If a client of the `rw-port` finds that the port is no longer served, the role was lost during this turn. The next
/// turn would have closed the connection without a reply, so this one does the same.
#[cold]
fn deny_write(context: &Context<'_>, refusal: Refusal) -> Denial {
    let instance = &context.server.instance;
    let route = &context.session.route;
    let is_former = is_former_client(context);
    if is_former && instance.routing.is_late_arrival(route.opened_ms) {
        Denial::Disconnected(refusal)
    } else if is_former || (route.is_rw && !instance.routing.serves() && instance.closes_silently())
    {
        Denial::Dismissed
    } else {
        Denial::Refused(refusal)
    }
}

/// Refuses a write in a database that another cluster writes, even if it would change nothing. Commands that may write
/// to another database are left to the store, which checks again.
#[cold]
fn check_duplication(context: &Context<'_>, spec: &CommandSpec) -> Result<(), Refusal> {
    if context.session.transaction.is_some() || spec.rules.contains(Rules::WRITES_ELSEWHERE) {
        return Ok(());
    }
    let database = context.server.instance.store.get(context.session.database);
    match database.map(|database| database.check_open()) {
        Some(Err(error @ StoreError::Closed(_))) => Err(store_errors::refusal_for(&error)),
        _ => Ok(()),
    }
}
