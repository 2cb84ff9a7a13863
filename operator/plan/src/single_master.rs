//! A `SingleMaster`: one group, without links to others.
//!
//! The group is called `a`, so that a `DoubleMaster` of the same name can take its instances over as its first group.

use std::collections::BTreeMap;
use std::sync::Arc;

use tandem_api::instances::SyncMode;
use tandem_api::{GroupName, Object as _, SingleMaster};
use tandem_proto::ServerId;

use crate::fleet::{Fleet, GroupKind, GroupSpec, InvalidSpec, Template, Topology, assign};
use crate::kind::Kind;

/// Fewest replicas with which a group keeps its majority while one instance is down.
const QUORUM_REPLICAS_MIN: u8 = 2;

impl Kind for SingleMaster {
    fn validate(&self) -> Result<Fleet, InvalidSpec> {
        let spec = &self.spec;
        let mut groups = vec![GroupSpec {
            name: GroupName::a(),
            server_id: ServerId::NONE,
            is_id_generated: true,
            replicas: spec.replicas,
            is_quorum: match spec.sync.mode {
                Some(mode) => mode == SyncMode::Quorum,
                None => spec.replicas >= QUORUM_REPLICAS_MIN,
            },
            kind: GroupKind::Member,
            template: Arc::new(Template::from(self.shared_fields())),
        }];
        let uid = self.metadata.uid.as_deref().unwrap_or_default();
        assign(uid, &mut groups, &BTreeMap::new());
        let topology = Topology {
            groups,
            services: spec.services.by_suffix(),
            rw_targets: spec.services.rw_targets.unwrap_or_default(),
            has_sentinel: true,
            ..Topology::default()
        };
        let mut fleet = topology.fleet(self, |_| "spec.replicas".into())?;
        fleet.is_async_by_default = spec.sync.mode.is_none() && spec.replicas < QUORUM_REPLICAS_MIN;
        Ok(fleet)
    }
}
