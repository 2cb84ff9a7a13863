//! What a master knows about the other instances of its shard.

use crate::base::machine::now;
use crate::instance::Instance;
use crate::replication::shared::Shared;
use std::sync::Arc;
use tandem_link::reservations::PRESENCE_MS;
use tandem_link::source::Receiver;
use tandem_proto::status::LinkKind;
use tandem_store::Database;

/// Whether this instance is the one at which clients write to the shard. Only that one fetches partitions.
pub(super) fn is_entrance(instance: &Instance) -> bool {
    if instance
        .routing
        .status()
        .is_some_and(|rw| rw.route.is_some())
    {
        return instance.routing.is_open();
    }
    let meta = instance.meta();
    meta.groups().first() == Some(&meta.server_id)
}

/// Returns the linked receivers of one kind that have answered lately.
pub(super) fn linked(shared: &Shared, kind: LinkKind) -> Vec<Arc<Receiver>> {
    let all = shared.receivers.lock();
    let all = all.iter().map(|one| Arc::clone(&one.receiver));
    all.filter(|one| one.kind == kind && one.idle_ms(now()) <= PRESENCE_MS)
        .collect()
}

/// Names a replica or another master that is missing, or too far behind in a database for a short switch.
pub(super) fn straggler(shared: &Shared, database: &Database) -> Option<String> {
    let meta = shared.instance.meta();
    let near = |kind| {
        let mut all = linked(shared, kind);
        all.retain(|one| one.is_near(database));
        all
    };
    let (replicas, peers) = (near(LinkKind::Replica), near(LinkKind::Peer));
    let mut siblings = meta.siblings.iter();
    if let Some(one) =
        siblings.find(|it| replicas.iter().all(|to| to.instance_id != it.instance_id))
    {
        let address = one.target.as_ref().map(ToString::to_string);
        let name = address.as_ref().unwrap_or(&one.instance_id);
        return Some(format!("the replica {name}"));
    }
    let mut others = meta.groups().into_iter().filter(|id| *id != meta.server_id);
    let missing = others.find(|id| peers.iter().all(|to| to.server_id != *id))?;
    Some(format!("the master with server id {missing}"))
}

/// Whether every instance that can become the primary will have exactly the local records of a database, even after a
/// power failure. The local log must be synced.
pub(super) fn agrees_on(shared: &Shared, database: &Database) -> bool {
    let (instance, end) = (&shared.instance, database.last_record());
    let mut replicas = linked(shared, LinkKind::Replica);
    replicas.retain(|one| {
        one.reaches(database) && one.is_within(database) && one.durable_lsn(database.number) >= end
    });
    let siblings = instance.meta().siblings;
    let agrees = |id: &&String| replicas.iter().any(|one| one.instance_id == **id);
    let agreeing = siblings
        .iter()
        .map(|it| &it.instance_id)
        .filter(agrees)
        .count();
    if instance.quorum.is_member() {
        database.committed() >= end && agreeing >= siblings.len().div_ceil(2)
    } else {
        agreeing == siblings.len()
    }
}
