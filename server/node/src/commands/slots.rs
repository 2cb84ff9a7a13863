//! Finds the partition of a command in a sharded cluster, or sends the client to another shard.

use crate::base::machine::uptime_ms;
use crate::state::server::Server;
use crate::state::session::Session;
use std::time::Duration;
use tandem_link::shards::Place;
use tandem_proto::command::{CommandId, CommandSpec};
use tandem_proto::shards::slot_of;

/// Interval at which a command that waits for its partition is tried again.
const RETRY_PERIOD: Duration = Duration::from_millis(1);
/// Time after which it is refused. A switch takes that long only if an instance fails during it.
const WAIT_MS_MAX: u64 = 5_000;

const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";
const NO_MAP: &str =
    "CLUSTERDOWN this shard has no map yet; only the operator of a ShardedCluster sets one";
const STUCK: &str =
    "CLUSTERDOWN the slot is moving, and its previous shard has not let it go yet; try again";

/// Reason why a command does not run now.
#[derive(Debug)]
pub(super) enum Detour {
    /// The partition is about to arrive.
    Wait(Duration),
    /// The error to reply with.
    Refuse(String),
}

/// Selects the partition of a command's keys. A command without keys leaves the selection as it is.
#[inline]
pub(super) fn route(
    server: &Server,
    session: &mut Session,
    spec: &CommandSpec,
    args: &[&[u8]],
) -> Result<(), Detour> {
    let queued = session.transaction.as_ref().and_then(|it| it.slot);
    let mut slots = spec.keys_in(args).map(slot_of);
    let of_transaction = || queued.filter(|_| spec.id == CommandId::Exec);
    let Some(slot) = slots.next().or_else(of_transaction) else {
        return Ok(());
    };
    if slots.chain(queued).any(|other| other != slot) {
        return Err(Detour::Refuse(CROSS_SLOT.to_owned()));
    }
    let shards = &server.instance.shards;
    let partition = shards.partition_of(slot);
    if !shards.serves(partition) {
        find(server, session, slot)?;
    }
    if let Some(transaction) = &mut session.transaction {
        transaction.slot = Some(slot);
    }
    (
        session.database,
        session.hash_slot,
        session.waiting_since_ms,
    ) = (partition, slot, None);
    Ok(())
}

/// Decides about a slot whose partition was not served a moment ago.
#[cold]
fn find(server: &Server, session: &mut Session, slot: u16) -> Result<(), Detour> {
    let shards = &server.instance.shards;
    // Read first: the request is forgotten only after the layout has changed.
    let partition = shards.partition_of(slot);
    let is_asked = server.arrivals.is_asked(partition);
    let waiting_since_ms = session.waiting_since_ms.take();
    let layout = shards.layout();
    let layout = layout.ok_or_else(|| Detour::Refuse(NO_MAP.to_owned()))?;
    let is_due = match layout.places[partition as usize] {
        Place::Here { .. } => return Ok(()),
        Place::Arriving { .. } => is_asked,
        place => matches!(place, Place::Due { .. }),
    };
    if !is_due && let Some(owner) = layout.shard(layout.owner(partition)) {
        return Err(Detour::Refuse(format!("MOVED {slot} {}", owner.primary)));
    }
    let since_ms = waiting_since_ms.unwrap_or_else(uptime_ms);
    if uptime_ms() - since_ms > WAIT_MS_MAX {
        return Err(Detour::Refuse(STUCK.to_owned()));
    }
    session.waiting_since_ms = Some(since_ms);
    Err(Detour::Wait(RETRY_PERIOD))
}

/// Returns the redirection for a command that has failed because its partition left while it ran.
#[cold]
pub(super) fn after_departure(server: &Server, session: &mut Session) -> Option<String> {
    let shards = &server.instance.shards;
    if !shards.is_enabled() || shards.serves(session.database) {
        return None;
    }
    match find(server, session, session.hash_slot) {
        Err(Detour::Refuse(redirection)) => Some(redirection),
        Ok(()) | Err(Detour::Wait(_)) => None,
    }
}
