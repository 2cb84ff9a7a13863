//! Chooses the master that holds the connections to other clusters.

use tandem_api::InstanceName;
use tandem_proto::StoredDatabase;
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::duplication::{ClusterStatus, DuplicationStatus, RemoteStatus};

use crate::fleet::{Fleet, GroupKind};
use crate::observed::Observed;

/// Time that the gateway's group has for a failover, before another group takes over.
const MOVE_DELAY_MS: u64 = 5000;

/// The master that receives all commands.
#[derive(Debug, Clone, Copy)]
pub(super) struct Gateway<'a> {
    pub(super) instance: &'a InstanceName,
    pub(super) status: &'a InstanceStatus,
}

/// The gateway's view of one remote.
#[derive(Debug, Default)]
pub(super) struct RemoteView<'a> {
    pub(super) remote: Option<&'a RemoteStatus>,
    pub(super) duplications: Vec<&'a DuplicationStatus>,
}

impl<'a> RemoteView<'a> {
    pub(super) fn database(&self, database: StoredDatabase) -> Option<&'a DuplicationStatus> {
        let mut all = self.duplications.iter().copied();
        all.find(|one| one.terms.database == database)
    }

    pub(super) fn is_connected(&self) -> bool {
        self.remote.is_some_and(|remote| remote.is_connected)
    }
}

impl<'a> Gateway<'a> {
    pub(super) fn cluster(self) -> Option<&'a ClusterStatus> {
        self.status.cluster.as_deref()
    }

    /// Whether the instance reports that its group is the gateway.
    pub(super) fn is_active(self) -> bool {
        self.cluster()
            .is_some_and(|cluster| cluster.gateway == self.status.server_id)
    }

    pub(super) fn remotes(self) -> &'a [RemoteStatus] {
        self.cluster().map_or(&[], |cluster| &cluster.remotes)
    }

    pub(super) fn find(self, remote: &str) -> RemoteView<'a> {
        let all = self.cluster().into_iter();
        let all = all.flat_map(|cluster| &cluster.duplications);
        let mut duplications: Vec<_> = all.filter(|one| one.terms.remote == remote).collect();
        duplications.sort_by_key(|one| one.terms.database);
        RemoteView {
            remote: self.remotes().iter().find(|one| one.name == remote),
            duplications,
        }
    }
}

/// Memory of the choice of the gateway between two plans.
#[derive(Debug, Default)]
pub(super) struct GatewayChoice {
    last: Option<InstanceName>,
    missing_since_ms: Option<u64>,
}

impl GatewayChoice {
    /// Returns the gateway, or the master that is to become it.
    pub(super) fn choose<'a>(
        &mut self,
        fleet: &Fleet,
        masters: &[&'a InstanceName],
        observed: &'a Observed,
        now_ms: u64,
    ) -> Option<Gateway<'a>> {
        let is_hub = |name| {
            fleet
                .group_of(name)
                .is_some_and(|group| group.kind == GroupKind::Hub)
        };
        let masters = masters.iter().copied();
        let mut candidates: Vec<Gateway<'a>> = masters
            .filter(|name| fleet.hub().is_none() || is_hub(*name))
            .filter_map(|instance| {
                let status = observed.fresh_status(instance, &fleet.timing)?;
                Some(Gateway { instance, status })
            })
            .collect();
        // A former gateway that returns claims the role until it has caught up.
        candidates.sort_by_key(|one| Some(one.instance) != self.last.as_ref());
        if let Some(active) = candidates.iter().find(|one| one.is_active()) {
            self.last = Some(active.instance.clone());
            self.missing_since_ms = None;
            return Some(*active);
        }
        let instances = observed.instances.values();
        let mut heard = instances.filter_map(|seen| seen.fresh_status(&fleet.timing));
        if heard.all(|status| status.cluster.is_none()) {
            return candidates.first().copied();
        }
        let since_ms = *self.missing_since_ms.get_or_insert(now_ms);
        // A master that has not received the definitions yet would get new ones.
        let informed = candidates.into_iter().find(|one| one.cluster().is_some());
        informed.filter(|_| now_ms.saturating_sub(since_ms) >= MOVE_DELAY_MS)
    }
}
