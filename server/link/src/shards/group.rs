//! The state of the other instances of a shard, as its master sees it.

use crate::replication::shared::Shared;
use std::collections::BTreeMap;
use tandem_link::source::Receiver;
use tandem_proto::status::LinkKind;
use tandem_store::Database;

/// Returns the instance id and the name of each replica. One that has just attached is not stored as a sibling yet.
fn replicas(shared: &Shared) -> BTreeMap<String, String> {
    let linked = shared.present(LinkKind::Replica).into_iter();
    let linked = linked.map(|it| (it.instance_id.clone(), format!("{}:{}", it.host, it.port)));
    let known = shared.instance.meta().siblings.into_iter().map(|it| {
        let address = it.target.as_ref().map(ToString::to_string);
        (it.instance_id.clone(), address.unwrap_or(it.instance_id))
    });
    known.chain(linked).collect()
}

/// Names a replica or another master that is not linked, or whose link does not satisfy a condition.
pub(super) fn find_lacking(shared: &Shared, holds: impl Fn(&Receiver) -> bool) -> Option<String> {
    let [near, peers] = [LinkKind::Replica, LinkKind::Peer].map(|kind| {
        let mut all = shared.present(kind);
        all.retain(|one| holds(one));
        all
    });
    let mut replicas = replicas(shared).into_iter();
    if let Some((_, name)) = replicas.find(|(id, _)| near.iter().all(|it| it.instance_id != *id)) {
        return Some(format!("the replica {name}"));
    }
    let meta = shared.instance.meta();
    let mut others = meta.groups().into_iter().filter(|id| *id != meta.server_id);
    let missing = others.find(|id| peers.iter().all(|it| it.server_id != *id))?;
    Some(format!("the master with server id {missing}"))
}

/// Names a replica or another master that is missing, or too far behind in a database for a short switch.
pub(super) fn straggler(shared: &Shared, database: &Database) -> Option<String> {
    find_lacking(shared, |it| it.is_near(database))
}

/// Whether every instance that can become the primary will have exactly the local records of a database, even after a
/// power failure. The local log must be synced.
pub(super) fn agrees_on(shared: &Shared, database: &Database) -> bool {
    let (all, end) = (replicas(shared), database.last_record());
    let mut agreeing = shared.present(LinkKind::Replica);
    agreeing.retain(|one| {
        one.reaches(database) && one.is_within(database) && one.durable_lsn(database.number) >= end
    });
    let agrees = |id: &&String| agreeing.iter().any(|one| one.instance_id == **id);
    let count = all.keys().filter(agrees).count();
    if shared.instance.quorum.is_member() {
        database.committed() >= end && count >= all.len().div_ceil(2)
    } else {
        count == all.len()
    }
}
