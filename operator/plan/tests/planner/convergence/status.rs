//! The answer of a simulated instance to a probe.

use tandem_api::InstanceName;
use tandem_proto::previous::True;
use tandem_proto::status::{
    ConflictsStatus, DatabaseStatus, InstanceStatus, LevelStatus, LinkStatus, VvRow,
};
use tandem_proto::{ServerId, StoredDatabase};

use super::world::{Instance, World, address};

impl World {
    pub(crate) fn status(&self, name: &InstanceName) -> InstanceStatus {
        let instance = &self.instances[name];
        let links = instance
            .links
            .iter()
            .map(|(source, link)| LinkStatus {
                kind: link.kind,
                host: address(source).host,
                port: address(source).port,
                server_id: ServerId::NONE,
                instance_id: source.as_str().into(),
                state: link.state,
                reason: String::new(),
                last_contact_ms: link.contact_at.map(|at| self.now - at),
                is_source_gone: false,
                lag_records: 0,
                lag_ms: 0,
                full_resyncs: 0,
                partial_resyncs: 0,
                transfer: None,
            })
            .collect();
        let is_primary = instance.role.is_primary();
        let others = self.instances.keys().filter(|it| *it != name);
        InstanceStatus {
            format: 1,
            instance_id: name.as_str().into(),
            cluster_id: "c".into(),
            server_id: instance.server_id,
            epoch: instance.epoch,
            incarnation: is_primary.then(|| format!("{:016x}", instance.incarnation)),
            role: instance.role,
            writable: is_primary,
            not_writable_reason: None,
            eligible: true,
            not_eligible_reason: None,
            priority: 100,
            now_ms: self.now,
            uptime_ms: 0,
            pid: 0,
            databases: vec![DatabaseStatus {
                database: StoredDatabase(0),
                selected_as: None,
                version_vector: version_vector(instance),
                segment: 0,
                offset: 0,
                keys: 0,
            }],
            links,
            receivers: self.receivers(name),
            reservations: Vec::new(),
            members: instance.members.clone(),
            last_sync_age_ms: 0,
            poisoned: false,
            damage: None,
            compaction_stall: None,
            volume: None,
            volume_full: false,
            clock_skew_ms: 0,
            memory_bytes: 0,
            disk_bytes: 0,
            clients_gone_ms: self.clients_gone_ms(name),
            drained_ms: self.clients_gone_ms(name),
            siblings: Vec::new(),
            hub: false,
            cluster: None,
            rw: None,
            contacts: Box::default(),
            conflicts: ConflictsStatus::default(),
            sites: Box::default(),
            expects_late_writes: instance.expects_late_writes,
            writes_set_aside_ms: None,
            can_vote: True,
            neighbours: others.map(|it| (it.as_str().into(), address(it))).collect(),
            can_elect: True,
            level: Some(Box::new(LevelStatus {
                level: 4,
                ..LevelStatus::default()
            })),
            quorum: instance.quorum.clone(),
            archive: None,
        }
    }
}

fn version_vector(instance: &Instance) -> Vec<VvRow> {
    let origins = instance.data.iter();
    let rows = origins.map(|((server_id, epoch, incarnation), high)| VvRow {
        server_id: *server_id,
        epoch: *epoch,
        incarnation: format!("{incarnation:016x}"),
        high: *high,
        holes: Vec::new(),
    });
    rows.collect()
}
