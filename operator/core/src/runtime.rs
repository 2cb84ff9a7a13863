//! The interface through which plans are executed. It is implemented for local processes and for Kubernetes.

use std::collections::BTreeMap;
use std::sync::Arc;

use tandem_api::{GroupName, InstanceName, ServiceName};
use tandem_plan::duplication::{Declared, Ingress, Report};
use tandem_plan::observed::Retained;
use tandem_plan::outcome::{ClaimStep, DesiredInstance, GroupPlan};
use tandem_plan::{Address, Claim, Obstacle, Placement, Process, Reply, Request};
use tokio::sync::Notify;

use crate::instance_client::Access;
use crate::view::Announcer;

/// The instances that answer, each with its port for the clients of `-rw` if it has one.
pub type RwPorts = BTreeMap<InstanceName, Option<u16>>;

/// The runtime's view of an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seen {
    pub process: Process,
    /// Number of this life of its process; changes with each start.
    pub life: u64,
    /// Whether this life began before this runtime looked.
    pub ran_before: bool,
    /// Client address. The host is empty until one is assigned.
    pub address: Address,
    pub placement: Placement,
    /// Settings that this life of it is known to have; `None` when they cannot change while it runs.
    pub settings: Option<BTreeMap<String, String>>,
}

/// The parts of a plan other than steps, which the runtime applies in each reconcile.
#[derive(Debug, Clone, Copy)]
pub struct Arrangement<'a> {
    /// Targets of the services.
    pub services: &'a BTreeMap<ServiceName, Vec<InstanceName>>,
    /// The ports for `-rw`.
    pub rw_ports: &'a RwPorts,
    /// The groups, as they were found.
    pub groups: &'a [GroupPlan],
    /// Requests that were answered.
    pub replies: &'a [Reply],
}

/// Outcome of a compare-and-swap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claimed {
    /// The claim is on record.
    Yes,
    /// Something else was there: plan again.
    Conflict,
}

/// A machine that instances run on.
pub trait Runtime: Send + Sync + 'static {
    /// A failure of this runtime.
    type Error: std::error::Error + Send + Sync + 'static;

    /// Processes and addresses of the instances it knows.
    fn instances(&self) -> BTreeMap<InstanceName, Seen>;

    fn instance(&self, name: &InstanceName) -> Option<Seen> {
        self.instances().remove(name)
    }

    /// All claims, as good as is known without asking far away.
    fn claims(
        &self,
    ) -> impl Future<Output = Result<BTreeMap<GroupName, Claim>, Self::Error>> + Send;

    /// All claims, read where they are kept.
    fn claims_uncached(
        &self,
    ) -> impl Future<Output = Result<BTreeMap<GroupName, Claim>, Self::Error>> + Send {
        self.claims()
    }

    /// Replaces a claim if it is what the step expects.
    fn claim(&self, step: &ClaimStep) -> impl Future<Output = Result<Claimed, Self::Error>> + Send;

    /// Returns the service targets of the latest plan, or the observed ones before the first plan.
    fn services(&self) -> BTreeMap<ServiceName, Vec<InstanceName>>;

    /// Returns the targets in effect, which may lag behind [`Self::services`].
    fn services_in_force(&self) -> BTreeMap<ServiceName, Vec<InstanceName>> {
        self.services()
    }

    /// Points services at their targets, and `-rw` at the port of its target. Called in each round, does nothing
    /// when they point there.
    fn switch(
        &self,
        services: &BTreeMap<ServiceName, Vec<InstanceName>>,
        rw_ports: &RwPorts,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Instances that a service for writes leads to (0), or milliseconds since it did, for as long as
    /// nodes may still send clients there; empty where services move at once.
    fn sent_to(&self) -> BTreeMap<InstanceName, u64> {
        BTreeMap::new()
    }

    /// Starts an instance, without a role.
    fn start(
        &self,
        instance: &DesiredInstance,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Ends an instance's process at once and starts it again.
    fn restart(
        &self,
        instance: &DesiredInstance,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Ends an instance in order and starts it again as the specification wants it now.
    fn replace(
        &self,
        instance: &DesiredInstance,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Changes the requests and limits of an instance. By default, that takes a replacement.
    fn resize(
        &self,
        instance: &DesiredInstance,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        self.replace(instance)
    }

    /// Stops an instance; its data stays.
    fn stop(&self, instance: &InstanceName)
    -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Returns the credentials for the instances.
    fn access(&self) -> Access;

    /// Returns the duplications that are declared for the resource, without waiting.
    fn duplications(&self) -> Declared;

    /// Stores the status of each `Duplication`. Events go to `announcer` where objects have none of
    /// their own.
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

    /// Volumes that were found, with whose data they hold.
    fn retained(&self) -> BTreeMap<InstanceName, Retained> {
        BTreeMap::new()
    }

    /// Returns problems with objects other than the instances.
    fn obstacles(&self) -> Vec<Obstacle> {
        Vec::new()
    }

    /// Notes settings that an instance has taken.
    fn configured(&self, instance: &InstanceName, settings: &BTreeMap<String, String>) {
        tracing::debug!(%instance, ?settings, "settings taken");
    }

    /// Arranges what follows from a plan and is no step: called in each round, does nothing when all
    /// is as it should be.
    fn arrange(
        &self,
        arrangement: Arrangement<'_>,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        let _ = arrangement;
        async { Ok(()) }
    }

    /// Woken by every change of a process.
    fn changed(&self) -> Arc<Notify>;
}
