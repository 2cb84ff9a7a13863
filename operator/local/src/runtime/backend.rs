//! Implements [`Runtime`] with child processes, claim files and proxies.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tandem_api::instances::RwTargets;
use tandem_api::{GroupName, InstanceName, ServiceName};
use tandem_operator_core::error::chain;
use tandem_operator_core::instance_client::Access;
use tandem_operator_core::resource::server_config;
use tandem_operator_core::runtime::{Arrangement, Claimed, InstanceView, Runtime, RwPorts};
use tandem_operator_core::view::Announcer;
use tandem_plan::duplication::{Declared, Ingress, Report};
use tandem_plan::fleet::Fleet;
use tandem_plan::observed::VolumeIdentity;
use tandem_plan::outcome::{ClaimStep, DesiredInstance};
use tandem_plan::suffix::SUFFIX_RW;
use tandem_plan::{Address, Claim, Obstacle, ObstacleKind};
use tokio::sync::Notify;

use super::args::{arguments, write_config};
use super::directory::take;
use super::duplications::Remotes;
use super::inventory::{Inventory, Opened};
use crate::error::Error;
use crate::files::atomic::create_directory;
use crate::files::claims::ClaimFiles;
use crate::files::layout::Layout;
use crate::files::secret;
use crate::files::state::{PublishedStatus, State, retained};
use crate::files::users;
use crate::net::listen::{check_ports, listen};
use crate::net::ports::{BASE_DEFAULT, Ports};
use crate::net::proxy::Target;
use crate::process::child::Child;
use crate::process::table::ProcessId;

/// Time that a server has to shut down.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Fields of a specification that apply without a restart. They are stored for `tandem status`.
const LIVE_FIELDS: [&str; 7] = [
    "maintenance",
    "pause",
    "members",
    "hub",
    "replicas",
    "replicasPerMaster",
    "sync",
];

/// Options for opening a runtime.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// First port; defaults to the previous one, or 7000.
    pub base_port: Option<u16>,
    /// Drop all data first.
    pub reset: bool,
}

/// Runs the instances of one resource as processes on this machine.
#[derive(Debug)]
pub struct ProcessRuntime {
    layout: Layout,
    password: Option<String>,
    claims: ClaimFiles,
    /// Locked before `state`.
    inventory: RwLock<Inventory>,
    remotes: Remotes,
    state: Mutex<State>,
    /// The problem with the file of users. Locked after `inventory`, while the copy of that file is updated.
    users_obstacle: Mutex<Option<Obstacle>>,
    changed: Arc<Notify>,
    /// Held for as long as the runtime lives.
    _lock: File,
}

impl ProcessRuntime {
    /// Locks the directory of a resource, reads its state, starts the proxies and adopts running servers.
    pub async fn open(
        root: &Path,
        valid: Fleet,
        manifest: serde_json::Value,
        options: &Options,
    ) -> Result<(Self, Opened), Error> {
        let (layout, lock, before) =
            take(root, valid.name.as_str(), &manifest, options.reset).await?;
        let base = options
            .base_port
            .or(before.as_ref().map(|state| state.base_port));
        let former = before
            .as_ref()
            .map_or(&[][..], |state| state.groups.as_slice());
        let ports = Ports::new(base.unwrap_or(BASE_DEFAULT), &valid, former)?;
        let password = match &valid.secret_name {
            Some(name) => Some(secret::read_or_create(&layout, name)?),
            None => None,
        };
        let proxies = listen(ports.services()).await?;
        let retained = retained(&layout, &valid.name);
        let state = State::new(valid.name.as_str(), &ports, ProcessId::own(), manifest);
        let mut inventory = Inventory {
            valid: valid.with_volume_ids(&retained).into_owned(),
            ports,
            children: BTreeMap::new(),
            proxies,
            retained,
            is_closed: false,
        };
        let changed = Arc::new(Notify::new());
        let opened = inventory
            .adopt_running(&layout, password.as_deref(), before.as_ref(), &changed)
            .await?;
        let runtime = Self {
            claims: ClaimFiles::new(layout.clone()),
            remotes: Remotes::open(&layout),
            layout,
            password,
            inventory: RwLock::new(inventory),
            state: Mutex::new(state),
            users_obstacle: Mutex::default(),
            changed,
            _lock: lock,
        };
        // Remove the stale status of the previous runtime.
        PublishedStatus::forget(&runtime.layout)?;
        runtime.record()?;
        Ok((runtime, opened))
    }

    /// Applies a changed specification, whose JSON form is `manifest`: makes room for new groups and instances,
    /// and closes the services of removed groups. The planner starts and stops the instances. An error changes
    /// nothing. Returns the new services.
    pub async fn update(
        &self,
        valid: &Fleet,
        manifest: &serde_json::Value,
    ) -> Result<BTreeMap<ServiceName, Address>, Error> {
        let before = self.ports();
        let ports = Ports::new(before.base(), valid, before.groups())?;
        let desired = valid
            .groups
            .iter()
            .flat_map(|group| valid.instances(group, None));
        let new: Vec<InstanceName> = desired.filter(|name| self.child(name).is_err()).collect();
        for name in &new {
            check_ports(name, &ports).await?;
        }
        let (services, mut added) = (ports.services(), ports.services());
        added.retain(|name, _| !before.services().contains_key(name));
        let proxies = listen(added.clone()).await?;
        let retained = retained(&self.layout, &valid.name);

        let mut inventory = self.inventory.write();
        let mut state = self.state.lock();
        let mut next = state.clone();
        next.groups = ports.groups().to_vec();
        if let Some(spec) = next.manifest["spec"].as_object_mut() {
            spec.retain(|field, _| !LIVE_FIELDS.contains(&field.as_str()));
            for field in LIVE_FIELDS {
                let value = manifest["spec"].get(field);
                spec.extend(value.map(|value| (field.to_owned(), value.clone())));
            }
        }
        next.write(&self.layout)?;
        *state = next;
        for name in new {
            let child = Child::new(name.clone(), Arc::clone(&self.changed));
            inventory.children.insert(name, Arc::new(child));
        }
        inventory
            .proxies
            .retain(|name, _| services.contains_key(name));
        inventory.proxies.extend(proxies);
        inventory.valid = valid.with_volume_ids(&retained).into_owned();
        (inventory.ports, inventory.retained) = (ports, retained);
        Ok(added)
    }

    /// Notes the duplications of a sharded cluster, which its first shard maintains.
    pub fn note_duplications(&self, declared: &Declared) {
        self.remotes.note(declared);
    }

    /// Replaces the declared duplications.
    pub fn declare(&self, declared: Declared) {
        self.remotes.declare(declared);
        self.changed.notify_one();
    }

    /// Layout of the directory.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    pub fn ports(&self) -> Ports {
        self.inventory.read().ports.clone()
    }

    /// Stops all processes concurrently, and kills those that do not exit in time.
    pub async fn shut_down(&self) {
        let children: Vec<Arc<Child>> = {
            let mut inventory = self.inventory.write();
            inventory.is_closed = true;
            for proxy in inventory.proxies.values() {
                proxy.switch(Vec::new());
            }
            inventory.children.values().cloned().collect()
        };
        let stops: Vec<_> = children
            .into_iter()
            .map(|child| tokio::spawn(async move { child.stop(STOP_TIMEOUT).await }))
            .collect();
        for stop in stops {
            if let Ok(Err(error)) = stop.await {
                tracing::error!(error = %chain(&error), "failed to stop a server");
            }
        }
        if let Err(error) = self.record() {
            tracing::warn!(error = %chain(&error), "failed to write the state");
        }
    }

    pub(crate) fn child(&self, name: &InstanceName) -> Result<Arc<Child>, Error> {
        let child = self.inventory.read().children.get(name).cloned();
        child.ok_or_else(|| Error::UnknownInstance(name.to_string()))
    }

    fn spawn(&self, instance: &DesiredInstance) -> Result<(), Error> {
        let child = self.child(&instance.name)?;
        // Held until the process runs, so that `shut_down` either prevents it or finds it.
        let inventory = self.inventory.read();
        if inventory.is_closed {
            return Ok(());
        }
        let data = self.layout.data(&instance.name);
        create_directory(&data)?;
        self.update_users(&inventory.valid)?;
        write_config(&self.layout, instance, self.password.as_deref())?;
        let arguments = arguments(&inventory.valid, &self.layout, instance, &inventory.ports);
        let log = self.layout.instance_log(&instance.name);
        child.start(&arguments, self.layout.root(), &log)?;
        drop(inventory);
        self.record()
    }

    fn update_users(&self, valid: &Fleet) -> Result<(), Error> {
        let mut obstacle = self.users_obstacle.lock();
        *obstacle = users::update(&self.layout, valid)?;
        Ok(())
    }

    /// Records the running processes in `state.json`.
    fn record(&self) -> Result<(), Error> {
        let inventory = self.inventory.read();
        let mut state = self.state.lock();
        state.processes = inventory
            .children
            .iter()
            .filter_map(|(name, child)| Some((name.clone(), child.running()?)))
            .collect();
        state.write(&self.layout)
    }
}

impl Runtime for ProcessRuntime {
    type Error = Error;

    fn instances(&self) -> BTreeMap<InstanceName, InstanceView> {
        let inventory = self.inventory.read();
        inventory
            .children
            .iter()
            .map(|(name, child)| {
                let (process, start_id) = child.process();
                (
                    name.clone(),
                    InstanceView {
                        predates_operator: false,
                        process,
                        start_id,
                        address: inventory.ports.instance(name),
                        placement: child.placement(),
                        settings: None,
                    },
                )
            })
            .collect()
    }

    fn examine(&self, name: &InstanceName) {
        let inventory = self.inventory.read();
        if let Some(child) = inventory.children.get(name) {
            child.examine(inventory.ports.instance(name));
        }
    }

    fn answered(&self, name: &InstanceName) {
        if let Some(child) = self.inventory.read().children.get(name) {
            child.answered();
        }
    }

    async fn claims(&self) -> Result<BTreeMap<GroupName, Claim>, Error> {
        self.claims.read_all()
    }

    async fn claim(&self, step: &ClaimStep) -> Result<Claimed, Error> {
        self.claims.compare_and_swap(step)
    }

    fn services(&self) -> BTreeMap<ServiceName, Vec<InstanceName>> {
        self.inventory
            .read()
            .proxies
            .iter()
            .map(|(name, proxy)| (name.clone(), proxy.targets()))
            .collect()
    }

    async fn switch(
        &self,
        services: &BTreeMap<ServiceName, Vec<InstanceName>>,
        rw_ports: &RwPorts,
    ) -> Result<(), Error> {
        let inventory = self.inventory.read();
        let target = |instance: &InstanceName, port: Option<u16>| {
            let mut address = inventory.ports.instance(instance);
            address.port = port.unwrap_or(address.port);
            let instance = instance.clone();
            Target { instance, address }
        };
        for (name, proxy) in &inventory.proxies {
            let instances = services.get(name).into_iter().flatten();
            if name.suffix() != SUFFIX_RW {
                let is_sentinel = inventory.valid.is_sentinel_service(name.suffix());
                let port = |name| inventory.ports.sentinel(name).filter(|_| is_sentinel);
                proxy.switch(instances.map(|name| target(name, port(name))).collect());
                continue;
            }
            let targets = instances.filter_map(|name| match rw_ports.get(name) {
                Some(port) => Some(target(name, *port)),
                None => proxy.target(name),
            });
            // A responsive instance closes these connections itself, without losing a reply.
            let kept = rw_ports.iter().filter(|(_, port)| port.is_some());
            let kept: Vec<Target> = kept.map(|(name, port)| target(name, *port)).collect();
            let mut forwarders = Vec::new();
            if inventory.valid.rw_targets == RwTargets::Voters
                && let Some(primary) = services.get(name).and_then(|all| all.first())
            {
                let is_replica = |it: &&Target| {
                    it.instance.group() == primary.group() && it.instance != *primary
                };
                forwarders.extend(kept.iter().filter(is_replica).cloned());
            }
            proxy.switch_keeping(targets.collect(), forwarders, kept);
        }
        Ok(())
    }

    async fn start(&self, instance: &DesiredInstance) -> Result<(), Error> {
        self.spawn(instance)
    }

    async fn restart(&self, instance: &DesiredInstance) -> Result<(), Error> {
        self.child(&instance.name)?.stop(Duration::ZERO).await?;
        self.spawn(instance)
    }

    async fn replace(&self, instance: &DesiredInstance) -> Result<(), Error> {
        self.child(&instance.name)?.stop(STOP_TIMEOUT).await?;
        self.spawn(instance)
    }

    async fn stop(&self, instance: &InstanceName) -> Result<(), Error> {
        self.child(instance)?.stop(STOP_TIMEOUT).await?;
        self.record()
    }

    fn retained(&self) -> BTreeMap<InstanceName, VolumeIdentity> {
        self.inventory.read().retained.clone()
    }

    fn duplications(&self) -> Declared {
        self.remotes.declared()
    }

    fn is_filled_remotely(&self) -> bool {
        self.remotes.is_filled()
    }

    fn report_duplications(
        &self,
        reports: Vec<Report>,
        announcer: &Announcer,
    ) -> Result<(), Error> {
        for report in &reports {
            for event in &report.events {
                announcer.say(format!("{}: {}", report.name, event.message));
            }
        }
        self.remotes.report(&self.layout, reports)
    }

    async fn expose(&self, ingress: Ingress) -> Result<(), Error> {
        self.remotes.expose(&self.ports(), ingress).await
    }

    fn access(&self) -> Access {
        Access {
            passwords: self.password.clone().into_iter().collect(),
            ..Access::default()
        }
    }

    fn obstacles(&self) -> Vec<Obstacle> {
        let mut obstacles = server_config::ignored(&self.inventory.read().valid.config);
        // A refusal or real TLS would break manifests and clients that earlier releases have served.
        if self.inventory.read().valid.tls.is_some() {
            obstacles.push(Obstacle {
                kind: ObstacleKind::ConfigIgnored,
                message: "spec.tls needs Kubernetes: these connections are not encrypted. Remove it, or run \
                          `tandem server` with `tls-port`."
                    .into(),
                cuts_off: false,
            });
        }
        obstacles.extend(self.users_obstacle.lock().clone());
        obstacles
    }

    async fn arrange(&self, _: Arrangement<'_>) -> Result<(), Error> {
        self.update_users(&self.inventory.read().valid)
    }

    fn changed(&self) -> Arc<Notify> {
        Arc::clone(&self.changed)
    }
}
