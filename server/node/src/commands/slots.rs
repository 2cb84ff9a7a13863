//! Finds the partition of a command in a sharded cluster, or sends the client to another node.

mod limits;

pub(super) use limits::{check_flush, restriction};

use super::store_errors::refuse;
use crate::base::machine::uptime_ms;
use crate::instance::identity::StoredRole;
use crate::state::server::Server;
use crate::state::session::Session;
use std::time::Duration;
use tandem_execute::is_data_command;
use tandem_proto::command::{CommandId, CommandSpec, Group};
use tandem_proto::reply::Reply;
use tandem_proto::shards::{Shard, slot_of};
use tandem_proto::{Address, Side};
use tandem_store::Place;
use tandem_store::StoreError;

/// Interval at which a command that waits for its partition is tried again.
const RETRY_PERIOD: Duration = Duration::from_millis(1);
/// Time after which it is refused. A switch takes that long only if an instance fails during it.
const WAIT_MS_MAX: u64 = 5_000;

const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";
pub(super) const NO_MAP: &str =
    "CLUSTERDOWN this shard has no map yet; only the operator of a ShardedCluster sets one";
const STUCK: &str =
    "CLUSTERDOWN the slot is moving, and its previous shard has not let it go yet; try again";
const UNEXPOSED: &str =
    "CLUSTERDOWN the master of this slot has no external address yet; try again";
const INTERRUPTED: &str = "TRYAGAIN a partition has moved while the command ran; send it again";

/// Reason why a command does not run now.
#[derive(Debug)]
pub(super) enum Detour {
    /// The partition is about to arrive.
    Wait(Duration),
    /// The error to reply with.
    Refuse(String),
}

impl From<&str> for Detour {
    fn from(refusal: &str) -> Self {
        Self::Refuse(refusal.to_owned())
    }
}

/// Returns the slot of a command's keys or shard channels, which has to equal `known` if that is given.
fn only_slot(
    spec: &CommandSpec,
    args: &[&[u8]],
    known: Option<u16>,
) -> Result<Option<u16>, &'static str> {
    let positions = spec.routed().iter().flat_map(|keys| keys.indexes(args));
    let mut slots = positions.map(|at| slot_of(args[at]));
    let first = slots.next();
    let is_common = first.is_none() || slots.chain(known).all(|other| Some(other) == first);
    is_common.then_some(first).ok_or(CROSS_SLOT)
}

/// Selects the slot and the partition of a command. `looked_up` is the slot of its first key, if that is known.
/// `is_writing_script` is asked only on a replica.
#[inline]
pub(super) fn route(
    server: &Server,
    session: &mut Session,
    spec: &CommandSpec,
    args: &[&[u8]],
    looked_up: Option<u16>,
    is_writing_script: impl FnOnce() -> bool,
) -> Result<(), Detour> {
    let waiting_since_ms = session.route.waiting_since_ms.take();
    if let Some(refusal) = restriction(spec, args) {
        return Err(refusal.into());
    }
    let queued = session.transaction.as_ref().and_then(|it| it.slot);
    let slot = match spec.id {
        _ if spec.only_key(args.len()).and(looked_up).is_some() && queued.is_none() => looked_up,
        CommandId::Exec => queued,
        // A client can always unsubscribe.
        CommandId::SUnsubscribe => None,
        CommandId::ClusterScan if args[1] == b"0" => None,
        _ => only_slot(spec, args, queued)?,
    };
    session.route.hash_slot = slot;
    let shards = &server.instance.shards;
    let Some(slot) = slot else {
        let runs_script = spec.group == Group::Scripting && !spec.keys.is_empty();
        let opens_database = runs_script || is_data_command(spec.id);
        if (opens_database || spec.id == CommandId::Exec) && !shards.serves(session.database) {
            if opens_database && shards.layout().is_none() {
                return Err(NO_MAP.into());
            }
            // Some commands, such as `MEMORY STATS`, run in a database although they have no key.
            session.database = server.parts_of(0).next().unwrap_or(0);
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
        check_on_replica(server, session, spec, slot, is_writing_script)?;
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
    let is_due = match layout.places[partition as usize] {
        Place::Here { .. } => return Ok(true),
        Place::Arriving { .. } => is_asked,
        place => matches!(place, Place::Due { .. }),
    };
    let owner = layout.owner(partition);
    let Some(shard) = layout.shard(owner).filter(|_| !is_due) else {
        return Ok(false);
    };
    let master = server.instance.master_of(&layout, owner, side);
    Err(moved(slot, master.as_ref(), shard, side))
}

/// Redirects to the master of a shard, or to its address in the map, which only internal clients reach.
fn moved(slot: u16, master: Option<&Address>, shard: &Shard, side: Side) -> Detour {
    match master.or((side == Side::Internal).then_some(&shard.primary)) {
        Some(to) => Detour::Refuse(format!("MOVED {slot} {to}")),
        None => UNEXPOSED.into(),
    }
}

/// Sends a client to the primary of this shard, unless it may read from a replica.
fn check_on_replica(
    server: &Server,
    session: &mut Session,
    spec: &CommandSpec,
    slot: u16,
    is_writing_script: impl FnOnce() -> bool,
) -> Result<(), Detour> {
    let may_run = match spec.group {
        // Messages flow from the primary to its replicas only.
        Group::PubSub => spec.id != CommandId::SPublish,
        _ => session.route.reads_replicas && !spec.is_write() && !is_writing_script(),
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
    spec: &CommandSpec,
    args: &[&[u8]],
) -> Result<(), &'static str> {
    if let Some(refusal) = restriction(spec, args) {
        return Err(refusal);
    }
    let slot = only_slot(spec, args, session.route.hash_slot)
        .map_err(|_| "ERR Script attempted to access keys that do not hash to the same slot")?;
    if let Some(slot) = slot.filter(|_| session.route.hash_slot.is_none()) {
        let shards = &server.instance.shards;
        let partition = shards.partition_of(slot);
        let is_replica = || server.instance.meta().role != StoredRole::Writer;
        let may_read =
            server.instance.is_writable() || session.route.reads_replicas || !is_replica();
        if !shards.serves(partition) || !may_read {
            return Err("ERR Script attempted to access a non local key in a cluster node");
        }
        (session.route.hash_slot, session.database) = (Some(slot), partition);
    }
    Ok(())
}

/// Writes the reply to a command that the store has failed. That is a redirection if its partition has left.
#[cold]
pub(super) fn refuse_or_redirect(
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
        Some(Err(Detour::Refuse(redirection))) => reply.error(&redirection),
        _ if has_moved || server.instance.is_writable() => reply.error(INTERRUPTED),
        _ => refuse(error, reply),
    }
}
