//! The answer of a simulated instance to a probe.

use tandem_api::InstanceName;
use tandem_proto::status::{DatabaseStatus, InstanceStatus, LinkStatus, VvRow};
use tandem_proto::{ServerId, StoredDatabase};

use super::world::{World, address};

impl World {
    pub(crate) fn status(&self, name: &InstanceName) -> InstanceStatus {
        let instance = &self.instances[name];
        let rows = instance
            .data
            .iter()
            .map(|((server_id, epoch, incarnation), high)| VvRow {
                server_id: *server_id,
                epoch: *epoch,
                incarnation: format!("{incarnation:016x}"),
                high: *high,
                holes: Vec::new(),
            })
            .collect();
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
        InstanceStatus {
            format: 1,
            instance_id: name.as_str().into(),
            cluster_id: "c".into(),
            server_id: instance.server_id,
            epoch: instance.epoch,
            incarnation: None,
            role: instance.role,
            writable: instance.role.is_primary(),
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
                version_vector: rows,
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
            clients_gone_ms: self.lingers.then(|| self.clients_gone_ms(name)),
            drained_ms: None,
            siblings: Vec::new(),
            hub: false,
            cluster: None,
            rw: None,
            contacts: Box::default(),
            conflicts: None,
            sites: Some(Box::default()),
            expects_late_writes: None,
            writes_set_aside_ms: None,
            can_vote: true,
            neighbours: None,
            can_elect: true,
            level: None,
            quorum: instance.quorum.clone(),
            archive: None,
        }
    }
}
