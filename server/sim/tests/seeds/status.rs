//! `TANDEM STATUS` of a simulated instance: all that the planner and the relay know of it.

use crate::dial::{Dial, address};
use crate::instance::Obstacle;
use crate::link::Link;
use crate::world::World;
use tandem_link::role::StoredRole;
use tandem_link::routing::Phase;
use tandem_merge::OriginIndex;
use tandem_proto::previous::True;
use tandem_proto::status::{
    self, ConflictsStatus, DatabaseStatus, InstanceStatus, LinkStatus, RwStatus, VvRow,
};
use tandem_store::Database;

impl World {
    pub(crate) fn status(&self, at: usize) -> InstanceStatus {
        let instance = &self.instances[at];
        let (identity, obstacle) = (&instance.identity, instance.obstacle());
        let (front, now) = (&instance.front, instance.clocks(self.now_ms));
        let is_full = instance.is_full();
        let links = instance.dials.iter();
        let served = self.links.iter().filter(|link| link.source == at);
        let receivers = served.filter_map(Link::attached);
        let reservations = instance.store.as_ref().map(|store| {
            let table = &instance.endpoint.reservations;
            table.status(store, now)
        });
        let clients_gone_ms = if front.has_writers {
            0
        } else {
            now.since(front.writer_seen_ms).max(1)
        };
        let neighbours = identity.neighbours.iter().cloned();
        InstanceStatus {
            format: 1,
            instance_id: instance.name.clone(),
            cluster_id: "world".to_owned(),
            server_id: identity.server_id(),
            epoch: identity.epoch(),
            incarnation: instance.own().map(|own| hex(own.incarnation)),
            role: match identity.role() {
                StoredRole::Writer if identity.peers.is_empty() => status::Role::Primary,
                StoredRole::Writer => status::Role::DoubleMaster,
                StoredRole::Replica => status::Role::Replica,
                StoredRole::Waiting => status::Role::Waiting,
            },
            writable: instance.own().is_some() && !is_full,
            not_writable_reason: None,
            eligible: obstacle.is_none(),
            not_eligible_reason: obstacle.map(|obstacle| format!("{obstacle:?}")),
            priority: 100,
            now_ms: now.wall_ms,
            uptime_ms: now.since(instance.started_ms),
            pid: 0,
            databases: instance.databases().map(|one| describe(one)).collect(),
            links: links
                .map(|(source, dial)| self.link_status(at, *source, dial))
                .collect(),
            receivers: receivers.map(|one| one.status(now)).collect(),
            reservations: reservations.unwrap_or_default(),
            members: identity.members.clone(),
            last_sync_age_ms: now.since(instance.synced_ms),
            poisoned: obstacle == Some(Obstacle::Poisoned),
            damage: None,
            compaction_stall: None,
            volume: None,
            volume_full: is_full,
            clock_skew_ms: 0,
            clients_gone_ms,
            drained_ms: clients_gone_ms,
            siblings: identity.siblings.iter().cloned().collect(),
            hub: self.is_hub(at),
            memory_bytes: 0,
            disk_bytes: 0,
            cluster: None,
            rw: self.has_rw_port().then(|| RwStatus {
                port: address(at).port,
                route: front.routing.route().cloned(),
                is_open: front.routing.phase() == Phase::Open,
                lingering: self.lingering(at),
            }),
            contacts: Box::default(),
            conflicts: ConflictsStatus::default(),
            sites: Box::default(),
            expects_late_writes: identity.expects_late_writes,
            writes_set_aside_ms: None,
            can_vote: True,
            level: None,
            can_elect: True,
            neighbours: neighbours.map(|it| (it.instance_id, it.address)).collect(),
            archive: None,
            quorum: instance
                .is_voter()
                .then(|| instance.quorum_status(self.now_ms)),
        }
    }

    fn link_status(&self, at: usize, source: usize, dial: &Dial) -> LinkStatus {
        let now = self.instances[at].clocks(self.now_ms);
        let mut links = self.links.iter();
        let link = links.find(|link| link.is(dial.kind, at, source));
        let address = address(source);
        LinkStatus {
            kind: dial.kind,
            host: address.host,
            port: address.port,
            server_id: self.instances[source].identity.server_id(),
            instance_id: dial.source_id.clone(),
            state: dial.state,
            reason: dial.reason.clone(),
            last_contact_ms: dial.heard_ms.map(|heard_ms| now.since(heard_ms)),
            is_source_gone: false,
            lag_records: link.map_or(0, Link::lag_records),
            lag_ms: 0,
            full_resyncs: 0,
            partial_resyncs: 0,
            transfer: None,
        }
    }
}

fn hex(incarnation: u64) -> String {
    format!("{incarnation:016x}")
}

fn describe(database: &Database) -> DatabaseStatus {
    let commit = database.commit();
    let (position, history) = (commit.position(), &commit.history);
    let row_of = |index: OriginIndex| {
        let (origin, row) = (history.origins.origin(index)?, history.vv.row(index));
        Some(VvRow {
            server_id: origin.server_id,
            epoch: origin.epoch,
            incarnation: hex(origin.incarnation),
            high: row.high,
            holes: row.holes.clone(),
        })
    };
    let folded = history.folded_origins();
    let summaries = folded.iter().filter_map(|lives| {
        let rows: Vec<VvRow> = lives.iter().copied().filter_map(row_of).collect();
        VvRow::summary(rows.iter())
    });
    let listed = history.vv.rows().map(|(index, _)| index);
    let listed = listed.filter(|index| !folded.iter().any(|lives| lives.contains(index)));
    let rows = summaries.chain(listed.filter_map(row_of));
    DatabaseStatus {
        database: database.number,
        selected_as: None,
        version_vector: rows.collect(),
        segment: position.segment,
        offset: position.offset,
        keys: 0,
    }
}
