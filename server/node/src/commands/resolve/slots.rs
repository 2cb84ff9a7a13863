//! Finds the partition of a command in a sharded cluster, or sends the client to another node.

use super::limits::{NO_MAP, check_command};
use crate::commands::context::Context;
use crate::commands::script_body::declares_writes;
use crate::commands::step::Request;
use crate::commands::store_errors::refuse;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use std::time::Duration;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::identity::StoredRole;
use tandem_proto::command::{CommandId, Group, Mode, Rules};
use tandem_proto::reply::Reply;
use tandem_proto::shards::{Shard, slot_of};
use tandem_proto::{Address, Code, Refusal, Side, StoredDatabase};
use tandem_store::Place;
use tandem_store::StoreError;

/// Interval at which a command that waits for its partition is tried again.
const RETRY_PERIOD: Duration = Duration::from_millis(1);
/// Time after which it is refused. A switch takes that long only if an instance fails during it.
const WAIT_MS_MAX: u64 = 5_000;

const CROSS_SLOT: Refusal = Refusal::fixed(
    Code::CrossSlot,
    "Keys in request don't hash to the same slot",
);
const CROSS_SLOT_IN_SCRIPT: Refusal = Refusal::fixed(
    Code::Err,
    "Script attempted to access keys that do not hash to the same slot",
);
const FOREIGN_KEY_IN_SCRIPT: Refusal = Refusal::fixed(
    Code::Err,
    "Script attempted to access a non local key in a cluster node",
);
const STUCK: Refusal = Refusal::fixed(
    Code::ClusterDown,
    "the slot is moving, and its previous shard has not let it go yet; try again",
);
const UNEXPOSED: Refusal = Refusal::fixed(
    Code::ClusterDown,
    "the master of this slot has no external address yet; try again",
);
const INTERRUPTED: Refusal = Refusal::fixed(
    Code::TryAgain,
    "a partition has moved while the command ran; send it again",
);

/// Reason why a command does not run now.
#[derive(Debug)]
pub(crate) enum Detour {
    /// The partition is about to arrive.
    Wait(Duration),
    /// The error to reply with.
    Refuse(Refusal),
}

impl From<Refusal> for Detour {
    fn from(refusal: Refusal) -> Self {
        Self::Refuse(refusal)
    }
}

/// Iterates over the slots of a command's keys or shard channels.
pub(super) fn slots_in(request: Request<'_>) -> impl Iterator<Item = u16> {
    let args = request.args;
    let routed = request.spec().routed().iter();
    let positions = routed.flat_map(move |keys| keys.indexes(args));
    positions.map(move |at| slot_of(args[at]))
}

/// Returns the one slot of a command, which has to equal `known` if that is given.
fn only_slot(request: Request<'_>, known: Option<u16>) -> Result<Option<u16>, Refusal> {
    let mut slots = slots_in(request);
    let Some(first) = slots.next() else {
        return Ok(None);
    };
    if slots.chain(known).any(|other| other != first) {
        return Err(CROSS_SLOT);
    }
    Ok(Some(first))
}

/// Selects the slot and the partition of a command.
#[inline]
pub(super) fn route(context: &mut Context<'_>, request: Request<'_>) -> Result<(), Detour> {
    let server = context.server;
    let session = &mut *context.session;
    let spec = request.spec();
    let args = request.args;
    let waiting_since_ms = session.route.waiting_since_ms.take();
    check_command(request)?;
    let looked_up = context.turn.lookup.slot;
    let queued = session.transaction.as_ref().and_then(|it| it.slot);
    let slot = match spec.id {
        _ if spec.only_key(args.len()).and(looked_up).is_some() && queued.is_none() => looked_up,
        CommandId::Exec => queued,
        // A client can always unsubscribe.
        CommandId::SUnsubscribe => None,
        CommandId::ClusterScan if args[1] == b"0" => None,
        _ => only_slot(request, queued)?,
    };
    session.route.hash_slot = slot;
    let shards = &server.instance.shards;
    let Some(slot) = slot else {
        let opens_database = spec.runs_script() || spec.mode == Mode::Data;
        if (opens_database || spec.id == CommandId::Exec) && !shards.serves(session.database) {
            if opens_database && shards.layout().is_none() {
                return Err(NO_MAP.into());
            }
            // Some commands, such as `MEMORY STATS`, run in a database although they have no key.
            session.database = server
                .parts_of(StoredDatabase(0))
                .next()
                .unwrap_or(StoredDatabase(0));
        }
        return Ok(());
    };
    let partition = shards.partition_of(slot);
    if !shards.serves(partition) && !has_arrived(server, slot, session.route.side)? {
        let since_ms = waiting_since_ms.unwrap_or_else(uptime_ms);
        if uptime_ms() - since_ms > WAIT_MS_MAX {
            return Err(STUCK.into());
        }
        session.route.waiting_since_ms = Some(since_ms);
        return Err(Detour::Wait(RETRY_PERIOD));
    }
    if server.instance.is_writable() && !session.route.is_stray {
        session.route.expects_primary = true;
    } else {
        check_on_replica(server, session, request, slot, context.turn)?;
    }
    if let Some(transaction) = &mut session.transaction {
        transaction.slot = Some(slot);
    }
    session.database = partition;
    server.loads.count(partition);
    Ok(())
}

/// Decides about a slot whose partition was not served a moment ago. Returns false if it is about to arrive.
#[cold]
fn has_arrived(server: &Server, slot: u16, side: Side) -> Result<bool, Detour> {
    let shards = &server.instance.shards;
    // Read first: the request is forgotten only after the layout has changed.
    let partition = shards.partition_of(slot);
    let is_asked = server.arrivals.is_asked(partition);
    let layout = shards.layout().ok_or(NO_MAP)?;
    let is_due = match layout.places[partition.index()] {
        Place::Here { .. } => return Ok(true),
        Place::Arriving { .. } => is_asked,
        place => matches!(place, Place::Due { .. }),
    };
    if is_due {
        return Ok(false);
    }
    let owner = layout.owner(partition);
    let Some(shard) = layout.shard(owner) else {
        return Ok(false);
    };
    let master = server.instance.master_of(&layout, owner, side);
    Err(moved(slot, master.as_ref(), shard, side))
}

/// Redirects to the master of a shard, or to its address in the map, which only internal clients reach.
fn moved(slot: u16, master: Option<&Address>, shard: &Shard, side: Side) -> Detour {
    match master.or((side == Side::Internal).then_some(&shard.primary)) {
        Some(to) => Refusal::new(Code::Moved, format_args!("{slot} {to}")).into(),
        None => UNEXPOSED.into(),
    }
}

/// Sends a client to the primary of this shard, unless it may read from a replica.
fn check_on_replica(
    server: &Server,
    session: &mut Session,
    request: Request<'_>,
    slot: u16,
    turn: &mut Turn,
) -> Result<(), Detour> {
    let spec = request.spec();
    let may_run = match spec.group {
        // Messages flow from the primary to its replicas only.
        Group::PubSub => !spec.rules.contains(Rules::PUBLISHES),
        _ => {
            session.route.reads_replicas
                && !spec.is_write()
                && declares_writes(server, request, turn) != Some(true)
        }
    };
    // A client of the `rw-port` is at the primary's address already, and is about to be disconnected.
    let is_writer = || !session.route.is_stray && server.instance.meta().role == StoredRole::Writer;
    if may_run || session.route.is_rw || is_writer() {
        return Ok(());
    }
    let layout = server.instance.shards.layout().ok_or(NO_MAP)?;
    let number = layout.assignment.shard;
    let master = server
        .instance
        .master_of(&layout, number, session.route.side);
    // If the redirection names the address of this connection, a client would follow it here for ever.
    session.route.is_misdirected = match master {
        Some(_) => session.route.is_stray && server.instance.routing.serves(),
        None => std::mem::replace(&mut session.route.expects_primary, true),
    };
    Err(moved(
        slot,
        master.as_ref(),
        layout.shard(number).ok_or(NO_MAP)?,
        session.route.side,
    ))
}

/// Checks a command of a script. If the script has no slot yet, the first key selects it.
pub(super) fn route_in_script(
    server: &Server,
    session: &mut Session,
    request: Request<'_>,
) -> Result<(), Refusal> {
    check_command(request)?;
    let slot = only_slot(request, session.route.hash_slot).map_err(|_| CROSS_SLOT_IN_SCRIPT)?;
    if session.route.hash_slot.is_none()
        && let Some(slot) = slot
    {
        let instance = &server.instance;
        let partition = instance.shards.partition_of(slot);
        let may_read = instance.is_writable()
            || session.route.reads_replicas
            || instance.meta().role == StoredRole::Writer;
        if !instance.shards.serves(partition) || !may_read {
            return Err(FOREIGN_KEY_IN_SCRIPT);
        }
        session.route.hash_slot = Some(slot);
        session.database = partition;
    }
    Ok(())
}

/// Writes the reply to a command that the store has failed. That is a redirection if its partition has left.
#[cold]
pub(crate) fn refuse_or_redirect(
    server: &Server,
    session: Option<&Session>,
    error: &StoreError,
    reply: &mut Reply<'_>,
) {
    let has_moved = matches!(error, StoreError::Moved(_));
    let may_have_left = has_moved || matches!(error, StoreError::NotWriter);
    if !server.instance.shards.is_enabled() || !may_have_left {
        return refuse(error, reply);
    }
    match session.and_then(|it| Some(has_arrived(server, it.route.hash_slot?, it.route.side))) {
        Some(Err(Detour::Refuse(redirection))) => reply.refusal(&redirection),
        _ if has_moved || server.instance.is_writable() => reply.refusal(&INTERRUPTED),
        _ => refuse(error, reply),
    }
}
