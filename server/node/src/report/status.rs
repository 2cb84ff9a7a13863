//! `TANDEM STATUS`: the state of the instance for the operator.

use crate::state::server::Server;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use tandem_instance::base::machine;
use tandem_instance::base::machine::wall_ms;
use tandem_instance::identity::Filling;
use tandem_link::neighbours::Neighbour;
use tandem_link::quorum::Gate;
use tandem_merge::{History, OriginIndex};
use tandem_proto::previous::True;
use tandem_proto::status::VolumeStatus;
use tandem_proto::status::sites::SitesStatus;
use tandem_proto::status::{DatabaseStatus, InstanceStatus, VvRow};
use tandem_proto::{Address, InstanceId};
use tandem_replication::Links;
use tandem_store::Database;
use tandem_store::Numbering;
use tandem_store::disk::Space;
use tandem_store::log::LogError;

/// Returns the state of the instance, with one row for the old origins of each group.
pub fn status(server: &Server, links: &Links) -> InstanceStatus {
    status_with(server, links, History::folded_origins)
}

/// Returns the state of the instance, with a row for every origin.
pub fn full_status(server: &Server, links: &Links) -> InstanceStatus {
    status_with(server, links, |_| Vec::new())
}

/// Chooses the sets of origins that become one row each.
type Fold = fn(&History) -> Vec<Vec<OriginIndex>>;

fn status_with(server: &Server, links: &Links, fold: Fold) -> InstanceStatus {
    let instance = &server.instance;
    let meta = instance.meta();
    let is_writer = instance.is_writable();
    let obstacle = instance
        .store
        .opened()
        .filter_map(|database| database.log.check().err())
        .find(|error| !error.is_final())
        .or(instance.is_short_of_space().then_some(LogError::Full));
    let role = meta.role();
    let reason = instance.not_eligible();
    let found = instance.damage();
    let damage = found.clone().filter(|_| reason.is_none());
    let refill = found.map(|found| format!("{found}; {}", links.refill_progress()));
    let reason = match (reason, refill) {
        (Some(reason), Some(refill)) => Some(format!("{reason}; {refill}")),
        (reason, refill) => reason.or(refill),
    };
    let space = instance
        .store
        .space()
        .ok()
        .filter(|it| *it != Space::UNBOUNDED);
    let (pulled, receivers) = links.status();
    let numbering = instance.store.numberings().current();
    let (priority, is_hub) = {
        let config = instance.config.read();
        (config.replica_priority, config.hub)
    };
    InstanceStatus {
        format: 1,
        instance_id: meta.instance_id,
        cluster_id: meta.cluster_id,
        server_id: meta.server_id,
        epoch: meta.epoch,
        incarnation: is_writer.then(|| format!("{:016x}", meta.incarnation)),
        role,
        writable: is_writer && obstacle.is_none(),
        not_writable_reason: write_refusal(server, is_hub && is_writer)
            .or_else(|| obstacle.as_ref().map(ToString::to_string)),
        eligible: reason.is_none(),
        not_eligible_reason: reason,
        damage,
        compaction_stall: instance.store.opened().find_map(|it| it.compaction_stall()),
        priority,
        now_ms: wall_ms(),
        uptime_ms: instance.started.elapsed().as_millis() as u64,
        pid: std::process::id(),
        databases: instance
            .store
            .opened()
            .map(|database| describe(database, &numbering, fold))
            .collect(),
        links: pulled,
        receivers,
        reservations: links.reservations(),
        members: meta.members,
        last_sync_age_ms: server.instance.syncer.age_ms(&server.instance.store),
        poisoned: instance.is_poisoned(),
        volume_full: matches!(obstacle, Some(LogError::Full)),
        volume: space.map(|it| VolumeStatus {
            free_bytes: it.free_bytes,
            total_bytes: it.total_bytes,
        }),
        clock_skew_ms: server.upkeep.skew_ms.load(Ordering::Relaxed),
        clients_gone_ms: server.clients.writers_gone().as_millis() as u64,
        drained_ms: server.clients.drained_for().as_millis() as u64,
        siblings: meta
            .siblings
            .into_iter()
            .map(|sibling| sibling.instance_id)
            .collect(),
        expects_late_writes: meta.expects_late_writes,
        writes_set_aside_ms: meta.writes_set_aside_ms,
        neighbours: addresses_by_id(meta.neighbours),
        hub: is_hub,
        memory_bytes: server.stats.memory_bytes.load(Ordering::Relaxed),
        disk_bytes: server.stats.disk_bytes.load(Ordering::Relaxed),
        cluster: server.gateway().and_then(|it| it.status()).map(Box::new),
        rw: instance.routing.status(),
        can_vote: True,
        can_elect: True,
        level: Some(Box::new(instance.level.status(machine::uptime_ms()))),
        quorum: instance.quorum_status(),
        archive: server.upkeep.archived.status(),
        contacts: Box::new(instance.contacts()),
        conflicts: instance.store.conflicts().status(),
        sites: Box::new(sites(server)),
    }
}

fn sites(server: &Server) -> SitesStatus {
    let instance = &server.instance;
    let filling = instance.meta().filling;
    SitesStatus {
        returning: instance.freshness.wait().map(|it| it.to_string()),
        awaits_duplication: filling == Filling::Announced,
        groups: instance.group_lags(),
        held_writes: server.site_hold.reason(),
    }
}

fn addresses_by_id(neighbours: Vec<Neighbour>) -> BTreeMap<InstanceId, Address> {
    let all = neighbours.into_iter();
    all.map(|it| (it.instance_id, it.address)).collect()
}

/// Returns the error that a write would get. A relaying hub refuses all writes by design, which is not reported.
fn write_refusal(server: &Server, is_relay: bool) -> Option<String> {
    if is_relay {
        return None;
    }
    let instance = &server.instance;
    if instance.gate() == Gate::Shut && instance.lack_of_room_for_role().is_none() {
        return Some("NOREPLICAS no majority of the group answers".to_owned());
    }
    let refusal = server.accepts_writes().err()?;
    Some(refusal.to_string())
}

fn describe(database: &Database, numbering: &Numbering, fold: Fold) -> DatabaseStatus {
    let keys = database.cells.reported_counts().keys.max(0) as u64;
    let commit = database.commit();
    let position = commit.position();
    let history = &commit.history;
    let row_of = |index: OriginIndex| {
        let (origin, row) = (history.origins.origin(index)?, history.vv.row(index));
        Some(VvRow {
            server_id: origin.server_id,
            epoch: origin.epoch,
            incarnation: format!("{:016x}", origin.incarnation),
            high: row.high,
            holes: row.holes.clone(),
        })
    };
    let folded = fold(history);
    let summaries = folded.iter().filter_map(|indexes| {
        let rows: Vec<VvRow> = indexes.iter().copied().filter_map(row_of).collect();
        VvRow::summary(rows.iter())
    });
    let hidden: BTreeSet<&OriginIndex> = folded.iter().flatten().collect();
    let listed = history.vv.rows().map(|(index, _)| index);
    let listed = listed.filter(|index| !hidden.contains(index));
    DatabaseStatus {
        database: database.number,
        selected_as: Some(numbering.number_of(database.number))
            .filter(|number| *number != database.number.0),
        version_vector: summaries.chain(listed.filter_map(row_of)).collect(),
        segment: position.segment,
        offset: position.offset,
        keys,
    }
}
