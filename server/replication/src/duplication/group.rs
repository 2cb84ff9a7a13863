//! The report of a master about its group. Other clusters act on it, so it must stay true after a power
//! failure and after the promotion of any instance of the group.

use crate::state::shared::Shared;
use std::sync::Arc;
use tandem_link::Frontier;
use tandem_link::duplication::{Catalog, GroupReport};
use tandem_link::source::Receiver;
use tandem_proto::InstanceId;
use tandem_proto::status::{LinkKind, LinkState};
use tandem_store::{SYSTEM, Store, StoreError};

/// Returns the current report. `catalog` must be in force on this instance.
pub(super) fn report(shared: &Shared, catalog: &Catalog) -> Result<GroupReport, StoreError> {
    let (store, meta) = (&shared.instance.store, shared.instance.meta());
    let replicas = shared.present(LinkKind::Replica);
    let is_linked = |id: &InstanceId| replicas.iter().any(|one| one.instance_id == *id);
    let absent = meta
        .siblings
        .iter()
        .find(|one| !is_linked(&one.instance_id));
    let mut report = catalog
        .groups
        .get(&meta.server_id)
        .cloned()
        .unwrap_or_default();
    report.missing = match absent {
        Some(one) => Some(format!("the replica {}", one.name())),
        None => absent_peer(shared),
    };
    let promise = catalog.promise();
    let stays = || {
        let layout = shared.instance.shards.layout();
        let stay = |number| Some((number, layout.as_ref()?.stay(number)?));
        promise.closed().filter_map(stay).collect()
    };
    let mut next = GroupReport {
        stays: stays(),
        missing: report.missing.clone(),
        ..GroupReport::default()
    };
    let is_current = (&promise, &next.stays) == (&report.promise, &report.stays);
    if is_current || absent.is_some() || !is_catalog_durable(store, &replicas)? {
        return Ok(report);
    }
    let held = |number| store.get(number).filter(|it| !it.place().is_absent());
    if !promise
        .closed()
        .filter_map(held)
        .all(|database| replicas.iter().all(|one| one.is_within(database)))
    {
        return Ok(report);
    }
    for number in promise.closed() {
        let frontier = next.closed_at.entry(number).or_default();
        if let Some(database) = held(number) {
            *frontier = Frontier::of(database);
            // The new writer waits for these records, so they must not be lost.
            database.make_durable()?;
        }
    }
    // A partition may have left meanwhile.
    if stays() != next.stays {
        return Ok(report);
    }
    Ok(GroupReport { promise, ..next })
}

fn absent_peer(shared: &Shared) -> Option<String> {
    let dials = shared.dials.lock();
    let absent = dials
        .iter()
        .find(|dial| dial.status().state != LinkState::Streaming)?;
    Some(format!("the master {}", absent.wanted.target))
}

fn is_catalog_durable(store: &Store, replicas: &[Arc<Receiver>]) -> Result<bool, StoreError> {
    let Some(system) = store.get(SYSTEM) else {
        return Ok(false);
    };
    let head = system.commit().head();
    let has_it = |one: &Arc<Receiver>| one.durable_lsn(SYSTEM) >= head && one.reaches(system);
    Ok(system.make_durable()? >= head && replicas.iter().all(has_it))
}
