//! The interface through which plans are executed. It is implemented for local processes and for Kubernetes.

use std::collections::BTreeMap;
use std::sync::Arc;

use tandem_api::{GroupName, InstanceName, ServiceName};
use tandem_plan::duplication::{Declared, Ingress, Report};
use tandem_plan::observed::VolumeIdentity;
use tandem_plan::outcome::{ClaimStep, DesiredInstance, GroupPlan};
use tandem_plan::placement::{Place, Room, ShardGroup};
use tandem_plan::{Address, Claim, Obstacle, Placement, Process, Reply, Request};
use tokio::sync::Notify;

use crate::instance_client::Access;
use crate::view::Announcer;

/// The instances that answer, each with its port for the clients of `-rw` if it has one.
pub type RwPorts = BTreeMap<InstanceName, Option<u16>>;

/// The runtime's view of an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstanceView {
    pub process: Process,
    /// Identifies the current process of the instance. It changes with each start.
    pub start_id: u64,
    /// Whether the process was already running when this runtime first observed it.
    pub predates_operator: bool,
    /// Client address. The host is empty until one is assigned.
    pub address: Address,
    pub placement: Placement,
    /// Settings that the current process is known to have; `None` if they cannot change while it runs.
    pub settings: Option<BTreeMap<String, String>>,
}

/// The parts of a plan other than steps, which the runtime applies in each reconcile.
#[derive(Debug, Clone, Copy)]
pub struct Arrangement<'a> {
    /// Targets of the services.
    pub services: &'a BTreeMap<ServiceName, Vec<InstanceName>>,
    /// The ports for `-rw`.
    pub rw_ports: &'a RwPorts,
    /// The plans of the groups, with their observed states.
    pub groups: &'a [GroupPlan],
    /// Requests that were answered.
    pub replies: &'a [Reply],
    /// Whether a pending restore may start or end.
    pub is_restore_settled: bool,
}

/// Outcome of a compare-and-swap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claimed {
    /// The claim was stored.
    Yes,
    /// The stored claim was not the expected one. The caller must plan again.
    Conflict,
}

/// A platform that runs instances.
pub trait Runtime: Send + Sync + 'static {
    /// A failure of this runtime.
    type Error: std::error::Error + Send + Sync + 'static;

    /// Returns the processes and addresses of all known instances.
    fn instances(&self) -> BTreeMap<InstanceName, InstanceView>;

    fn instance(&self, name: &InstanceName) -> Option<InstanceView> {
        self.instances().remove(name)
    }

    /// Takes note that an instance has missed a probe. A runtime that does not watch its instances all the time
    /// examines it, and reports the result in its [`Placement`].
    fn examine(&self, _name: &InstanceName) {}

    /// Takes note that an instance has answered a probe, which outdates the result of [`Self::examine`].
    fn answered(&self, _name: &InstanceName) {}

    /// Returns all claims, possibly from a cache.
    fn claims(
        &self,
    ) -> impl Future<Output = Result<BTreeMap<GroupName, Claim>, Self::Error>> + Send;

    /// Reads all claims from their authoritative store.
    fn claims_uncached(
        &self,
    ) -> impl Future<Output = Result<BTreeMap<GroupName, Claim>, Self::Error>> + Send {
        self.claims()
    }

    /// Replaces a claim by compare-and-swap.
    fn claim(&self, step: &ClaimStep) -> impl Future<Output = Result<Claimed, Self::Error>> + Send;

    /// Returns the service targets of the latest plan, or the observed ones before the first plan.
    fn services(&self) -> BTreeMap<ServiceName, Vec<InstanceName>>;

    /// Returns the targets in effect, which may lag behind [`Self::services`].
    fn services_in_force(&self) -> BTreeMap<ServiceName, Vec<InstanceName>> {
        self.services()
    }

    /// Points services at their targets, and `-rw` at the port of its target. Idempotent: every reconcile calls it.
    fn switch(
        &self,
        services: &BTreeMap<ServiceName, Vec<InstanceName>>,
        rw_ports: &RwPorts,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Returns the instances to which nodes may still route writers, with the milliseconds since they were the target
    /// of a service (0 for a current target). Empty if services switch instantly.
    fn since_routed_ms(&self) -> BTreeMap<InstanceName, u64> {
        BTreeMap::new()
    }

    /// Returns the same as [`Self::since_routed_ms`], for the services of the groups alone.
    fn since_slot_routed_ms(&self) -> BTreeMap<InstanceName, u64> {
        BTreeMap::new()
    }

    /// Starts an instance, without a role.
    fn start(
        &self,
        instance: &DesiredInstance,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Kills the process of an instance and starts it again.
    fn restart(
        &self,
        instance: &DesiredInstance,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Stops an instance gracefully and starts it with the current specification.
    fn replace(
        &self,
        instance: &DesiredInstance,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Changes the requests and limits of an instance. By default, this replaces the instance.
    fn resize(
        &self,
        instance: &DesiredInstance,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        self.replace(instance)
    }

    /// Begins to move a replica to a node outside of `avoid`. A runtime without nodes is never asked to.
    fn begin_move(
        &self,
        instance: &DesiredInstance,
        _avoid: &[Place],
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        self.replace(instance)
    }

    /// Recreates an instance on its next volume. A runtime without nodes is never asked to.
    fn relocate(
        &self,
        instance: &DesiredInstance,
        _from: &Place,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        self.replace(instance)
    }

    /// Returns the groups of all shards, if the resource is a shard on a runtime with nodes.
    fn shard_groups(&self) -> Vec<ShardGroup> {
        Vec::new()
    }

    /// Returns the room that each group has for moves.
    fn room(&self) -> BTreeMap<GroupName, Room> {
        BTreeMap::new()
    }

    /// Stops an instance and keeps its data.
    fn stop(&self, instance: &InstanceName)
    -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Returns the credentials for the instances, and the leadership of this operator.
    fn access(&self) -> Access;

    /// Returns the duplications that are declared for the resource, without waiting.
    fn duplications(&self) -> Declared;

    /// Whether a duplication fills the resource, or the sharded cluster that it belongs to.
    fn is_filled_remotely(&self) -> bool;

    /// Stores the status of each `Duplication`. A runtime without events for objects sends them to `announcer`.
    fn report_duplications(
        &self,
        reports: Vec<Report>,
        announcer: &Announcer,
    ) -> Result<(), Self::Error>;

    /// Opens, redirects or closes the address that other clusters connect to.
    fn expose(&self, ingress: Ingress) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Returns the pending user requests.
    fn requests(&self) -> Vec<Request> {
        Vec::new()
    }

    /// Returns the identity of the data on each existing volume.
    fn retained(&self) -> BTreeMap<InstanceName, VolumeIdentity> {
        BTreeMap::new()
    }

    /// Returns the [unmerged volumes](tandem_plan::Observed::unmerged).
    fn unmerged(&self) -> Vec<(InstanceName, u64)> {
        Vec::new()
    }

    /// Returns problems with objects other than the instances.
    fn obstacles(&self) -> Vec<Obstacle> {
        Vec::new()
    }

    /// Records that an instance has applied these settings, except for the keys in `refused`, which has the reasons.
    fn configured(
        &self,
        instance: &InstanceName,
        settings: &BTreeMap<String, String>,
        refused: &BTreeMap<String, String>,
    ) {
        tracing::debug!(%instance, ?settings, ?refused, "settings applied");
    }

    /// Applies the parts of a plan other than steps. Idempotent: every reconcile calls it.
    fn arrange(
        &self,
        arrangement: Arrangement<'_>,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        let _ = arrangement;
        async { Ok(()) }
    }

    /// Returns a handle that is notified whenever a process changes.
    fn changed(&self) -> Arc<Notify>;
}
