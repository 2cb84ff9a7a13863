//! Removes the copies of partitions that have left. Replicas go first, so that a master knows when a partition can
//! come back.

use super::group;
use crate::base::random::random_u64;
use crate::instance::shards::Layout;
use crate::replication::shared::Shared;
use crate::state::server::Server;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tandem_link::shards::Place;
use tandem_proto::status::LinkKind;
use tandem_store::{SYSTEM, StoreError};
use tokio::task::block_in_place;

/// Average interval between rounds. It varies, because a replica reconnects after each, and a quorum would pause if all
/// did so at once.
const PERIOD_MS: u64 = 500;

pub(super) async fn run(server: Arc<Server>, shared: Arc<Shared>) {
    loop {
        let wait_ms = PERIOD_MS / 2 + random_u64() % PERIOD_MS;
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        if let Err(error) = block_in_place(|| round(&server, &shared)) {
            tracing::warn!(%error, "failed to remove a partition that has left, retrying");
        }
    }
}

fn round(server: &Server, shared: &Shared) -> Result<(), StoreError> {
    let (instance, store) = (&shared.instance, &shared.instance.store);
    let replicas = shared.present(LinkKind::Replica);
    let is_due = |number| !replicas.iter().any(|one| one.has_copy(number));
    let leftovers = store.leftovers().filter(|it| !it.is_resyncing());
    let due: Vec<_> = leftovers.filter(|it| is_due(it.number)).collect();
    let Some(system) = store.get(SYSTEM).filter(|_| !due.is_empty()) else {
        return Ok(());
    };
    // The marks go with the data. From then on, only the map says that the partition has left, so it must last.
    let end = system.last_record();
    if system.sync()? < end || system.committed() < end {
        return Ok(());
    }
    instance.refresh_shards()?;
    server.await_commands();
    let discarded = due.iter().filter(|it| it.is_leftover()).try_for_each(|it| {
        tracing::info!(partition = it.number, "removing a partition that has left");
        it.discard()
    });
    shared.restart_links();
    discarded
}

/// Returns the absent partitions of which this instance, a replica or another master has a copy. With `is_cautious`,
/// an instance that is not linked counts as having all that were ever here.
pub(super) fn leftovers(shared: &Shared, layout: &Layout, is_cautious: bool) -> BTreeSet<u32> {
    let receivers = [LinkKind::Replica, LinkKind::Peer].map(|kind| shared.present(kind));
    let is_unknown = is_cautious && group::find_lacking(shared, |_| true).is_some();
    let has_copy = |number: u32| {
        let own = shared.instance.store.get(number);
        own.is_some_and(|it| is_unknown || it.is_leftover())
            || receivers.iter().flatten().any(|it| it.has_copy(number))
    };
    let is_left =
        |(number, place): &(u32, Place)| matches!(place, Place::Absent { .. }) && has_copy(*number);
    let left = layout.numbered().filter(is_left);
    left.map(|(number, _)| number).collect()
}
