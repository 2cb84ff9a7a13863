//! One running resource: its processes, its controller and its status file.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;
use tandem_api::FleetStatus;
use tandem_api::instances::Failover;
use tandem_operator_core::error::chain;
use tandem_operator_core::failover_reports::FailoverReports;
use tandem_operator_core::page::Board;
use tandem_operator_core::reconcile::{Controller, Parts, Publish};
use tandem_operator_core::resource::server_config;
use tandem_operator_core::runtime::Runtime as _;
use tandem_operator_core::system::clock::unix_ms;
use tandem_operator_core::view::Announcer;
use tandem_plan::fleet::{ACKS_KEY, Fleet, GroupSpec};
use tandem_plan::{Kind, Timing};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use crate::error::Error;
use crate::files::reports::{ReportFiles, recent_reports};
use crate::files::state::PublishedStatus;
use crate::runtime::backend::ProcessRuntime;

/// Minimum interval between writes of the status file.
const STATUS_PAUSE: Duration = Duration::from_millis(100);

/// The handle of a running resource.
pub(crate) struct Resource {
    pub(crate) runtime: Arc<ProcessRuntime>,
    pub(crate) status: watch::Receiver<FleetStatus>,
    desired: watch::Sender<Arc<Fleet>>,
    announcer: Announcer,
}

impl Resource {
    /// Also returns the future that manages the resource until it is dropped. No process starts before it is polled.
    pub(crate) fn new<K: Kind>(
        runtime: ProcessRuntime,
        specification: Fleet,
        board: &Board,
        announcer: Announcer,
    ) -> Result<(Self, impl Future<Output = ()> + Send + use<K>), Error> {
        let (runtime, name) = (Arc::new(runtime), specification.name.clone());
        let failovers = runtime.layout().failovers();
        let failovers = FailoverReports::new(
            name.clone(),
            Box::new(ReportFiles::new(failovers.clone())?),
            recent_reports(&failovers)?,
            announcer.clone(),
        );
        let (status, latest) = watch::channel(FleetStatus::default());
        let (desired, specification) = watch::channel(Arc::new(specification));
        let mut controller = Controller::new(Parts {
            plan: K::plan,
            specification,
            runtime: Arc::clone(&runtime),
            panel: board.add(K::KIND, name.as_str(), &failovers),
            failovers,
            announcer: announcer.clone(),
            publisher: Publisher {
                runtime: Arc::clone(&runtime),
                status,
            },
            conditions: Vec::new(),
        });
        // It ends with the controller, which holds the sender.
        tokio::spawn(write_status(latest.clone(), Arc::clone(&runtime)));
        let resource = Self {
            runtime,
            status: latest,
            desired,
            announcer,
        };
        Ok((resource, async move { controller.run().await }))
    }

    /// Returns the specification in effect.
    pub(crate) fn specification(&self) -> Arc<Fleet> {
        Arc::clone(&self.desired.borrow())
    }

    /// Applies the parts of a changed resource that need no restart. `invalid` makes the error for a change that
    /// cannot be applied.
    pub(crate) async fn apply<K: Kind>(
        &self,
        mut object: K,
        invalid: impl FnOnce(String) -> Error,
    ) -> Result<(), Error> {
        let mut fleet = Fleet::clone(&self.specification());
        object.meta_mut().uid = Some(fleet.uid.clone());
        let new = object.validate()?;
        if let Some(change) = needs_restart(&fleet, &new) {
            return Err(invalid(format!("{change}; {UNDO_OR_RESTART}")));
        }
        (fleet.maintenance, fleet.pause) = (new.maintenance, new.pause);
        (fleet.groups, fleet.edges) = (new.groups, new.edges);
        fleet.external = new.external;
        // The status has to say at once that a restart will not apply it either.
        fleet.tls = new.tls;
        for (name, address) in self.runtime.update(&fleet, &to_json(&object)?).await? {
            self.announcer.say(format!("{name} on {address}"));
        }
        self.desired.send_replace(Arc::new(fleet));
        self.runtime.changed().notify_one();
        Ok(())
    }
}

/// Remedy for a change that cannot be applied to running servers.
pub(crate) const UNDO_OR_RESTART: &str = "undo that, or restart `tandem local`";

pub(crate) fn to_json(object: &impl Serialize) -> Result<Value, Error> {
    serde_json::to_value(object).map_err(|source| Error::Encode {
        what: "the manifest",
        source,
    })
}

/// Returns a change that the running servers would contradict if the new groups were applied.
pub(crate) fn needs_restart(running: &Fleet, new: &Fleet) -> Option<String> {
    if running.name != new.name {
        return Some("metadata.name has changed".into());
    }
    let acks = running.derived_config.get(ACKS_KEY);
    let acks: u8 = acks.and_then(|acks| acks.parse().ok()).unwrap_or(0);
    new.groups.iter().find_map(|group| {
        let name = &group.name;
        let old = running.groups.iter().find(|old| old.name == *name);
        let is_stated = |old: &GroupSpec| !(old.is_id_generated && group.is_id_generated);
        if old.is_some_and(|old| is_stated(old) && old.server_id != group.server_id) {
            return Some(format!("the server id of {name} has changed"));
        }
        (group.takes_clients() && group.replicas < acks)
            .then(|| format!("{name} has fewer replicas than the running servers wait for"))
    })
}

/// Validates the manifest. Failures are detected sooner on one machine than across a network, so a manifest
/// with the default settings gets shorter timeouts.
pub(crate) fn validate<K: Kind>(object: &K, timeout_factor: u64) -> Result<Fleet, Error> {
    let mut fleet = object.validate()?;
    if fleet.backup.is_some() {
        return Err(Error::BackupNeedsKubernetes);
    }
    if fleet.restore_from.is_some() {
        return Err(Error::RestoreNeedsKubernetes);
    }
    let (_, refused) = server_config::separate(&fleet.config);
    if let Some(error) = refused.into_iter().next() {
        return Err(error.into());
    }
    let timing = &mut fleet.timing;
    if *timing == Timing::from(&Failover::default()) {
        timing.probe_interval_ms = 100;
        timing.hang_ms = 500;
        timing.link_ms = 500;
    }
    for interval_ms in [
        &mut timing.probe_interval_ms,
        &mut timing.hang_ms,
        &mut timing.link_ms,
        &mut timing.disk_ms,
        &mut timing.failover_cooldown_ms,
        &mut timing.startup_grace_ms,
        &mut timing.restart_hung_ms,
        &mut timing.promotion_timeout_ms,
    ] {
        *interval_ms = interval_ms.saturating_mul(timeout_factor.max(1));
    }
    Ok(fleet)
}

/// Completes the status with what only the runtime knows.
struct Publisher {
    runtime: Arc<ProcessRuntime>,
    status: watch::Sender<FleetStatus>,
}

impl Publish for Publisher {
    fn publish(&self, status: &mut FleetStatus) {
        add_addresses(status, &self.runtime);
        self.status.send_if_modified(|current| {
            let is_new = current != status;
            current.clone_from(status);
            is_new
        });
    }
}

fn add_addresses(status: &mut FleetStatus, runtime: &ProcessRuntime) {
    for (name, address) in runtime.ports().services() {
        if let Some(service) = status
            .services
            .iter_mut()
            .find(|service| service.name == name.as_str())
        {
            service.address = address.to_string();
        }
    }
}

async fn write_status(mut latest: watch::Receiver<FleetStatus>, runtime: Arc<ProcessRuntime>) {
    let mut ticks = interval(STATUS_PAUSE);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while latest.changed().await.is_ok() {
        ticks.tick().await;
        let published = PublishedStatus {
            updated_at_ms: unix_ms(),
            services: runtime.services(),
            status: latest.borrow_and_update().clone(),
        };
        if let Err(error) = published.write(runtime.layout()) {
            tracing::error!(error = %chain(&error), "failed to write the status");
        }
    }
}
