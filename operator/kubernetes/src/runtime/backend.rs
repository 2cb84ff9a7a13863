//! Implements [`Runtime`]: observations come from the caches, and steps become requests to the API server. Changes to
//! Services, labels and volumes are only queued here, and [`super::repair::Repairer`] writes them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use parking_lot::{Mutex, RwLock};
use tandem_api::{GroupName, InstanceName};
use tandem_operator_core::instance_client::{Access, Identity};
use tandem_operator_core::resource::server_config;
use tandem_operator_core::runtime::{Arrangement, Claimed, InstanceView, Runtime, RwPorts};
use tandem_operator_core::system::clock::unix_ms;
use tandem_operator_core::view::Announcer;
use tandem_plan::duplication::{Declared, Ingress, Report};
use tandem_plan::observed::VolumeIdentity;
use tandem_plan::outcome::GroupPlan;
use tandem_plan::outcome::{ClaimStep, DesiredInstance};
use tandem_plan::placement::{Place, Room, ShardGroup};
use tandem_plan::suffix::{SUFFIX_DUPLICATION, SUFFIX_RO, SUFFIX_RW};
use tandem_plan::{Claim, Obstacle, ObstacleKind, Request};
use tokio::sync::Notify;

use super::answered::Answered;
use super::arrange::{self, Repair, Services};
use super::claims::Claims;
use super::encryption::CertificateState;
use super::invitations::Invitations;
use super::nodes::Pins;
use super::owned::Owned;
use super::places;
use super::pod_actions::PodActions;
use super::recall::{self, Recalls};
use super::roles::RoleLabels;
use super::specification::Specification;
use crate::archive::{self, Change};
use crate::backups::Backups;
use crate::desired::Desired;
use crate::error::Error;
use crate::names;
use crate::observe::endpoints::Endpoints;
use crate::observe::history::RunHistory;
use crate::observe::pods::{Revision, observe_pod};
use crate::observe::routes::Routes;
use crate::observe::volumes;
use crate::restore::Restore;
use crate::restore::marks::Stage;
use crate::watch::world::World;
use crate::write::failures::{Part, Target};
use crate::write::writer::Writes;

/// Runs the instances of one resource as pods.
#[derive(Debug)]
pub struct KubernetesRuntime {
    world: Arc<World>,
    writes: Writes,
    specification: RwLock<Specification>,
    passwords: RwLock<Vec<String>>,
    certificate: RwLock<CertificateState>,
    /// Problems with the Secrets that pods need.
    secret_problems: Mutex<Vec<String>>,
    users_obstacle: Mutex<Option<Obstacle>>,
    runs: RunHistory,
    pins: Pins,
    /// Whether the latest plan wants volumes to grow beyond `storage.size`.
    is_growing: AtomicBool,
    answered: Answered,
    /// Service targets of the latest plan.
    targets: Mutex<Option<Services>>,
    routes: Routes,
    slot_routes: Routes,
    recalls: Recalls,
    pub(super) role_labels: RoleLabels,
    invitations: Invitations,
    pub(super) backups: Backups,
    pub(super) restore: Restore,
    ingress: Mutex<Ingress>,
    endpoints: Mutex<Endpoints>,
    /// Pending patches of the latest reconcile.
    due: Mutex<Vec<Repair>>,
    changed: Arc<Notify>,
    /// Wakes the task that writes the pending patches.
    repair_due: Arc<Notify>,
}

impl KubernetesRuntime {
    /// Creates the runtime. It notifies `changed` to request a reconcile, and `repair_due` when writes are pending.
    pub fn new(
        world: Arc<World>,
        desired: Desired,
        changed: Arc<Notify>,
        repair_due: Arc<Notify>,
    ) -> Self {
        Self {
            writes: Writes::new(Arc::clone(&world)),
            world,
            specification: RwLock::new(Specification::of(desired)),
            passwords: RwLock::default(),
            certificate: RwLock::default(),
            secret_problems: Mutex::default(),
            users_obstacle: Mutex::default(),
            runs: RunHistory::default(),
            pins: Pins::default(),
            is_growing: AtomicBool::default(),
            answered: Answered::default(),
            targets: Mutex::default(),
            routes: Routes::default(),
            slot_routes: Routes::default(),
            recalls: Recalls::default(),
            role_labels: RoleLabels::default(),
            invitations: Invitations::default(),
            backups: Backups::default(),
            restore: Restore::default(),
            ingress: Mutex::default(),
            endpoints: Mutex::default(),
            due: Mutex::default(),
            changed,
            repair_due,
        }
    }

    /// Replaces the desired state.
    pub fn set_desired(&self, mut desired: Desired) {
        desired.tls_stage = self.certificate.read().stage(self.own(&desired));
        self.answered.keep(&desired.requests);
        *self.specification.write() = Specification::of(desired);
        self.changed.notify_one();
        self.repair_due.notify_one();
    }

    fn specification(&self) -> Specification {
        self.specification.read().clone()
    }

    /// Returns the desired state.
    pub fn desired(&self) -> Arc<Desired> {
        self.specification().desired
    }

    pub fn world(&self) -> &Arc<World> {
        &self.world
    }

    /// Returns the writer for the objects of the resource.
    pub(crate) fn writes(&self) -> &Writes {
        &self.writes
    }

    /// Sets the current password, followed by those that an instance may still have.
    pub fn set_passwords(&self, passwords: Vec<String>) {
        *self.passwords.write() = passwords;
    }

    /// Sets the problem with the file of users that the next status reports.
    pub(crate) fn report_users(&self, obstacle: Option<Obstacle>) {
        *self.users_obstacle.lock() = obstacle;
    }

    /// Sets the problems with Secrets that the next status reports.
    pub(crate) fn report_secrets(&self, problems: Vec<String>) {
        *self.secret_problems.lock() = problems;
    }

    /// Sets the certificate for new connections.
    pub(crate) fn set_certificate(&self, certificate: CertificateState) {
        *self.certificate.write() = certificate;
        self.advance_tls();
    }

    pub(crate) fn identity(&self) -> Option<Identity> {
        self.certificate.read().identity.clone()
    }

    /// Updates the TLS stage of new pods from the existing ones.
    pub(crate) fn advance_tls(&self) {
        let mut specification = self.specification.write();
        let stage = self
            .certificate
            .read()
            .stage(self.own(&specification.desired));
        if stage != specification.desired.tls_stage {
            let mut desired = (*specification.desired).clone();
            tracing::info!(resource = %desired.key, ?stage, "TLS stage of new pods changed");
            desired.tls_stage = stage;
            *specification = Specification::of(desired);
            self.changed.notify_one();
            self.repair_due.notify_one();
        }
    }

    pub(crate) fn own<'a>(&'a self, desired: &'a Desired) -> Owned<'a> {
        let world = &self.world;
        Owned { world, desired }
    }

    fn pod_actions<'a>(&'a self, desired: &'a Desired) -> PodActions<'a> {
        PodActions {
            own: self.own(desired),
            writes: &self.writes,
            restore: &self.restore,
        }
    }

    /// Returns the stage of `spec.restoreFrom`.
    pub(crate) fn restore_stage(&self, desired: &Desired) -> Stage {
        self.restore.stage(desired, &self.own(desired).volumes())
    }

    /// Returns the change that the archiver's pod needs. It does not run before a restore is complete.
    pub(crate) fn archiver_change(&self, desired: &Desired) -> Option<Change> {
        let own = self.own(desired);
        let wanted = own.wanted_archiver().filter(|_| {
            !desired.valid.maintenance.hibernate && !self.restore_stage(desired).is_unfinished()
        });
        let live = own.archiver();
        let node = live.as_ref().and_then(|pod| own.node_of(pod));
        let is_node_lost = node.is_some_and(|node| node.is_none_or(|node| !node.reports));
        let now = Timestamp::now();
        archive::change(wanted.as_ref(), live.as_deref(), is_node_lost, now)
    }

    fn view(&self, name: &InstanceName, pod: &Pod, specification: &Specification) -> InstanceView {
        let desired = &specification.desired;
        let volume = self.own(desired).volume_of(name, pod);
        let none = Revision::default();
        let revision = specification.revision(name).unwrap_or(&none);
        let node = self.own(desired).node_of(pod);
        let mut found = observe_pod(pod, node, volume.as_deref(), revision);
        let claim = volume.as_deref().filter(|_| found.placement.node.is_none());
        if claim.is_some_and(|it| volumes::is_superseded(it, desired)) {
            found.await_new_claim();
        }
        self.pins
            .locate(&self.world, pod, volume.as_ref(), &mut found.placement);
        places::describe_successor(self.own(desired), name, pod, &mut found.placement);
        found.placement.external = self.own(desired).external_contact(name, pod);
        let mut seen = self.runs.note(name, found);
        if desired.refused_config.is_some() {
            // An invalid configuration is not applied.
            seen.settings = None;
        }
        seen
    }

    /// Removes and returns the pending patches.
    pub(crate) fn take_due(&self) -> Vec<Repair> {
        std::mem::take(&mut *self.due.lock())
    }

    /// Returns whether other clusters connect to this one, by the latest plan.
    pub(crate) fn ingress(&self) -> Ingress {
        self.ingress.lock().clone()
    }

    /// Returns the change that points the Service for other clusters at the gateway, if it is due.
    pub(crate) fn route_to_gateway(&self, desired: &Desired) -> Option<Repair> {
        let instances = match self.ingress() {
            Ingress::Open(gateway) => vec![gateway?],
            Ingress::Group(instances) => instances,
            Ingress::Unknown | Ingress::Closed => return None,
        };
        let targets = [(desired.valid.name.service(SUFFIX_DUPLICATION), instances)];
        arrange::services(desired, &targets.into(), &RwPorts::new(), |name| {
            self.own(desired).service(name)
        })
        .pop()
    }

    fn set_due(&self, repairs: Vec<Repair>) {
        let is_anything_due = !repairs.is_empty();
        *self.due.lock() = repairs;
        if is_anything_due {
            self.repair_due.notify_one();
        }
    }

    /// Records that the annotations of the answered requests have been removed.
    pub(crate) fn forget_answered(&self) {
        let mut specification = self.specification.write();
        let mut desired = (*specification.desired).clone();
        desired.requests = self.answered.open(&desired.requests);
        specification.desired = Arc::new(desired);
    }
}

impl Runtime for KubernetesRuntime {
    type Error = Error;

    fn instances(&self) -> BTreeMap<InstanceName, InstanceView> {
        let specification = self.specification();
        let pods = self.own(&specification.desired).pods().into_iter();
        pods.map(|(name, pod)| {
            let seen = self.view(&name, &pod, &specification);
            (name, seen)
        })
        .collect()
    }

    fn instance(&self, name: &InstanceName) -> Option<InstanceView> {
        let specification = self.specification();
        let pod = self.own(&specification.desired).pod(name)?;
        Some(self.view(name, &pod, &specification))
    }

    async fn claims(&self) -> Result<BTreeMap<GroupName, Claim>, Error> {
        let (world, desired) = (&self.world, &*self.desired());
        Ok(Claims { world, desired }.cached())
    }

    async fn claims_uncached(&self) -> Result<BTreeMap<GroupName, Claim>, Error> {
        let (world, desired) = (&self.world, &*self.desired());
        Claims { world, desired }.uncached().await
    }

    async fn claim(&self, step: &ClaimStep) -> Result<Claimed, Error> {
        let (world, desired) = (&self.world, &*self.desired());
        let name = names::claim(&desired.valid.name, &step.group);
        let target = Target::new("Lease", name, Part::Whole);
        let outcome = Claims { world, desired }.compare_and_swap(step).await;
        self.writes.record(&target, outcome)
    }

    fn services(&self) -> Services {
        let targets = self.targets.lock().clone();
        targets.unwrap_or_else(|| self.services_in_force())
    }

    fn services_in_force(&self) -> Services {
        self.own(&self.desired()).services()
    }

    async fn switch(&self, services: &Services, rw_ports: &RwPorts) -> Result<(), Error> {
        let desired = self.desired();
        if desired.valid.pause {
            return Ok(());
        }
        *self.targets.lock() = Some(services.clone());
        let own = self.own(&desired);
        let mut due = arrange::services(&desired, services, rw_ports, |name| own.service(name));
        recall::note_moves(own, services, &mut due);
        self.set_due(due);
        Ok(())
    }

    fn since_routed_ms(&self) -> BTreeMap<InstanceName, u64> {
        let desired = self.desired();
        let (own, valid) = (self.own(&desired), &desired.valid);
        let pointed = valid.service_suffixes();
        let targets = pointed
            .filter(|suffix| !valid.is_balanced(suffix) && !valid.is_archive_service(suffix))
            .filter_map(|suffix| own.selected(&valid.name.service(suffix)));
        self.routes.note(targets)
    }

    fn since_slot_routed_ms(&self) -> BTreeMap<InstanceName, u64> {
        let desired = self.desired();
        let own = self.own(&desired);
        let services = recall::slot_services(own).into_iter();
        self.slot_routes
            .note(services.filter_map(|it| own.selected(&it)))
    }

    async fn start(&self, instance: &DesiredInstance) -> Result<(), Error> {
        let _permit = self.world.pod_starts.acquire().await.ok();
        self.advance_tls();
        // Boxed, because the future holds a whole pod and would enlarge the task of every step.
        Box::pin(self.pod_actions(&self.desired()).start(instance)).await
    }

    async fn restart(&self, instance: &DesiredInstance) -> Result<(), Error> {
        Box::pin(self.pod_actions(&self.desired()).restart(instance)).await
    }

    async fn replace(&self, instance: &DesiredInstance) -> Result<(), Error> {
        Box::pin(self.pod_actions(&self.desired()).replace(instance)).await
    }

    async fn resize(&self, instance: &DesiredInstance) -> Result<(), Error> {
        let specification = self.specification();
        let pod = self.own(&specification.desired).pod(&instance.name);
        // The specification may have changed since the plan.
        match pod.filter(|pod| {
            self.view(&instance.name, pod, &specification)
                .placement
                .resizable
        }) {
            Some(pod) => {
                Box::pin(
                    self.pod_actions(&specification.desired)
                        .resize(instance, &pod),
                )
                .await
            }
            None => Ok(()),
        }
    }

    async fn relocate(&self, instance: &DesiredInstance, from: &Place) -> Result<(), Error> {
        Box::pin(self.pod_actions(&self.desired()).relocate(instance, from)).await
    }

    async fn begin_move(&self, instance: &DesiredInstance, avoid: &[Place]) -> Result<(), Error> {
        // A quota that refuses a successor must not end `Ready`. The failed step shows in the status.
        let writes = Writes::new(Arc::clone(&self.world));
        let desired = self.desired();
        let mut actions = self.pod_actions(&desired);
        actions.writes = &writes;
        Box::pin(actions.begin_move(instance, avoid)).await
    }

    fn shard_groups(&self) -> Vec<ShardGroup> {
        places::shard_groups(self.own(&self.desired()))
    }

    fn room(&self) -> BTreeMap<GroupName, Room> {
        places::room_of_groups(self.own(&self.desired()))
    }

    async fn stop(&self, instance: &InstanceName) -> Result<(), Error> {
        Box::pin(self.pod_actions(&self.desired()).stop(instance)).await
    }

    fn access(&self) -> Access {
        let identity = self.desired().dialled_tls().and_then(|_| self.identity());
        Access {
            passwords: self.passwords.read().clone(),
            identity,
            leadership: self.world.leadership.clone(),
        }
    }

    fn duplications(&self) -> Declared {
        let desired = self.desired();
        self.invitations
            .declared(&self.world, &desired, &self.changed)
    }

    fn is_filled_remotely(&self) -> bool {
        self.world.duplications.fill(&self.desired())
    }

    fn report_duplications(&self, reports: Vec<Report>, _: &Announcer) -> Result<(), Error> {
        for report in reports {
            self.world
                .duplications
                .report(&self.desired().key.namespace, report);
        }
        Ok(())
    }

    async fn expose(&self, ingress: Ingress) -> Result<(), Error> {
        if std::mem::replace(&mut *self.ingress.lock(), ingress.clone()) != ingress {
            self.repair_due.notify_one();
        }
        Ok(())
    }

    fn requests(&self) -> Vec<Request> {
        self.answered.open(&self.desired().requests)
    }

    fn retained(&self) -> BTreeMap<InstanceName, VolumeIdentity> {
        volumes::retained(&self.own(&self.desired()).volumes())
    }

    fn unmerged(&self) -> Vec<(InstanceName, u64)> {
        volumes::unmerged(&self.own(&self.desired()).all_volumes(), unix_ms())
    }

    fn configured(
        &self,
        instance: &InstanceName,
        settings: &BTreeMap<String, String>,
        refused: &BTreeMap<String, String>,
    ) {
        self.runs.configured(instance, settings, refused);
    }

    fn obstacles(&self) -> Vec<Obstacle> {
        let desired = self.desired();
        let own = self.own(&desired);
        let mut obstacles = self.writes.obstacles();
        obstacles.extend(self.users_obstacle.lock().clone());
        obstacles.extend(server_config::ignored(&desired.valid.config));
        obstacles.extend(desired.refused_config.as_ref().map(|refused| Obstacle {
            kind: ObstacleKind::ConfigRefused,
            message: format!("{refused} Until then instances keep the configuration they have."),
            cuts_off: false,
        }));
        // Both kinds have the same condition, which a status can have only once.
        if desired.refused_config.is_none() {
            obstacles.extend(
                self.runs
                    .refusals(&desired.valid, |it| own.pod(it).is_some()),
            );
        }
        obstacles.extend(self.secret_problems.lock().iter().map(|problem| Obstacle {
            kind: ObstacleKind::SecretMissing,
            message: problem.clone(),
            cuts_off: false,
        }));
        let volumes = own.volumes();
        let stage = self.restore.stage(&desired, &volumes);
        obstacles.extend(self.restore.obstacle(&desired, stage));
        // A size that was set back is no longer refused.
        if volumes::are_resized(&volumes, &desired) && !self.is_growing.load(Ordering::Relaxed) {
            obstacles.retain(|one| one.kind != ObstacleKind::VolumeNotResized);
        }
        obstacles.extend(volumes::obstacles(&volumes, &desired));
        obstacles.extend(own.external_obstacle());
        obstacles.extend(self.certificate.read().obstacle(&desired, unix_ms()));
        let rw = desired.valid.name.service(SUFFIX_RW);
        let slices = self.world.slices.of(&desired.key);
        let target = own.selected(&rw);
        let mut endpoints = self.endpoints.lock();
        obstacles.extend(endpoints.obstacle(&rw, target.as_ref(), &slices, Instant::now()));
        obstacles
    }

    async fn arrange(&self, arrangement: Arrangement<'_>) -> Result<(), Error> {
        self.advance_tls();
        let specification = self.specification();
        let desired = &specification.desired;
        if desired.valid.pause {
            return Ok(());
        }
        let Arrangement {
            services,
            rw_ports,
            groups,
            replies,
            is_restore_settled,
        } = arrangement;
        let answered = replies.iter().map(|reply| reply.request.clone());
        self.answered.note(answered);
        let readers = services.get(&desired.valid.name.service(SUFFIX_RO));
        let readers = readers.map_or_default(Vec::as_slice);
        let own = self.own(desired);
        let mut due = arrange::services(desired, services, rw_ports, |name| own.service(name));
        recall::note_moves(own, services, &mut due);
        due.extend(self.recalls.advance(own, &self.access()));
        due.extend(arrange::pods(&specification, &own.pods(), readers, groups));
        self.role_labels.order(own, &mut due);
        let volumes = own.volumes();
        let stage = self.restore.stage(desired, &volumes);
        let stage = self
            .restore
            .advance(&self.world, desired, stage, is_restore_settled);
        due.extend(arrange::restore_marks(desired, &volumes, stage));
        let may_grow = |it: &GroupPlan| {
            it.wanted_volume_bytes.is_some()
                && desired.template(&it.group).storage.max_size.is_some()
        };
        self.is_growing
            .store(groups.iter().any(may_grow), Ordering::Relaxed);
        due.extend(arrange::volumes(desired, &own.all_volumes(), groups));
        due.extend(arrange::leases(
            desired,
            &self.world.leases.of(&desired.key),
        ));
        due.extend(arrange::answered(desired, &self.answered.all()));
        self.set_due(due);
        // Changes of pods and nodes wake only the planner.
        if self.role_labels.has_new_surplus(own) || self.archiver_change(desired).is_some() {
            self.repair_due.notify_one();
        }
        Ok(())
    }

    fn changed(&self) -> Arc<Notify> {
        Arc::clone(&self.changed)
    }
}
