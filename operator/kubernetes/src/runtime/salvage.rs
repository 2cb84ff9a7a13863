//! Carries out [salvages](tandem_plan::salvage), one volume at a time.
//!
//! ```text
//! claim is unmerged ─ its node returns ─▶ pod ─ the group has its writes ─▶ annotation removed ─▶ pod deleted
//!         ▲                                └─ no progress ─▶ pod deleted ─┐
//!         └───────────────────────── after a backoff ─────────────────────┘
//! ```
//!
//! The annotation and the pod are all the stored state, so another operator can continue at any point.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{EnvVar, PersistentVolumeClaim, Pod, PodReadinessGate};
use kube::ResourceExt as _;
use serde_json::json;
use tandem_api::{InstanceName, labels};
use tandem_config::deployment::SALVAGE_VARIABLE;
use tandem_operator_core::error::{BoxError, chain};
use tandem_operator_core::instance_client::InstanceClient;
use tandem_operator_core::runtime::Runtime as _;
use tandem_operator_core::system::clock::unix_ms;
use tandem_operator_core::view::Announcer;
use tandem_plan::events::{Event, Reason};
use tandem_plan::fleet::{GroupKind, GroupSpec};
use tandem_plan::outcome::DesiredInstance;
use tandem_plan::salvage::{BEGINS_WITHIN_MS, Progress, Recipients, blocked_by_move, progress};
use tandem_plan::{Address, Claim};
use tandem_proto::Backoff;
use tandem_proto::status::InstanceStatus;
use tokio::time::{sleep, timeout};

use super::backend::KubernetesRuntime;
use super::claims::Claims;
use super::nodes::read_pin;
use super::pod_actions::mount;
use crate::desired::Desired;
use crate::error::Error;
use crate::names::{self, FORCE_MERGE, PORT_REDIS, UNMERGED};
use crate::observe::volumes::{annotation, unmerged_ms};
use crate::write::failures::{Part, Target};
use crate::{objects, ownership};

/// Suffix of the pod's name, and its role label.
const SALVAGE: &str = "salvage";
/// Annotation of the pod: the name of its claim. It is also a readiness gate that never opens, which keeps the pod out
/// of Services and disruption budgets.
const SALVAGES: &str = "tandem.dev/salvages";
/// Ordinal in the pod's host name. No instance has it.
const ORDINAL: u8 = 200;

const ROUND_PAUSE: Duration = Duration::from_secs(2);
const ROUND_TIMEOUT: Duration = Duration::from_mins(2);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
/// Time without a transfer after which an attempt ends. It includes scheduling and recovery.
const IDLE_TIMEOUT: Duration = Duration::from_mins(15);
/// Pause after a failed attempt.
const BACKOFF: Backoff = Backoff::new(Duration::from_mins(1), Duration::from_hours(24));

/// The task that merges the unmerged volumes of one resource.
#[derive(Debug)]
pub(crate) struct Salvager {
    runtime: Arc<KubernetesRuntime>,
    announcer: Announcer,
    /// Start of the current attempt, or the last time at which it transferred data.
    active_at: Instant,
    /// By the name of the claim.
    volumes: BTreeMap<String, VolumeNotes>,
}

#[derive(Debug, Default)]
struct VolumeNotes {
    /// Whether only its node can mount the volume, once that is known.
    is_pinned: Option<bool>,
    failed_at: Option<Instant>,
    earlier_failures: u32,
    /// Whether only a forced merge is possible.
    is_refused: bool,
}

/// An unmerged volume that can be mounted, with the group that can take its writes.
struct Salvage<'a> {
    volume: Arc<PersistentVolumeClaim>,
    group: &'a GroupSpec,
    claim: Claim,
}

impl Salvager {
    pub(crate) fn new(runtime: Arc<KubernetesRuntime>, announcer: Announcer) -> Self {
        Self {
            runtime,
            announcer,
            active_at: Instant::now(),
            volumes: BTreeMap::new(),
        }
    }

    /// Merges volumes until the future is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            sleep(ROUND_PAUSE).await;
            let desired = self.runtime.desired();
            if desired.valid.pause {
                continue;
            }
            let error = match timeout(ROUND_TIMEOUT, Box::pin(self.round(&desired))).await {
                Ok(Ok(())) => continue,
                Ok(Err(error)) => chain(&error),
                Err(error) => chain(&error),
            };
            tracing::warn!(resource = %desired.key, error, "failed to salvage a volume, retrying");
        }
    }

    async fn round(&mut self, desired: &Desired) -> Result<(), Error> {
        let mut volumes = self.runtime.own(desired).all_volumes();
        volumes.retain(|_, it| annotation(it, UNMERGED).is_some());
        self.volumes.retain(|name, _| volumes.contains_key(name));
        let mut due = BTreeMap::new();
        for (name, volume) in volumes {
            if let Some(salvage) = self.if_due(desired, volume).await {
                due.insert(name, salvage);
            }
        }
        let target = pod_target(desired);
        let pod = self.runtime.world().pods.get(&desired.key, &target.name);
        let pod = pod.filter(|it| ownership::check("Pod", &it.metadata, desired).is_ok());
        let Some(pod) = pod else {
            if let Some(salvage) = due.values().next() {
                self.begin(desired, salvage).await;
            }
            return Ok(());
        };
        let is_terminating = pod.metadata.deletion_timestamp.is_some();
        let current = pod.annotations().get(SALVAGES).and_then(|it| due.get(it));
        let node = self.runtime.own(desired).node_of(&pod);
        let is_node_lost = node.is_some_and(|node| node.is_none_or(|it| !it.reports));
        let grace_seconds = match current {
            _ if is_node_lost => Some(0),
            _ if is_terminating => return Ok(()),
            Some(salvage) => return self.advance(desired, salvage, &pod).await,
            None => None,
        };
        tracing::info!(resource = %desired.key, is_node_lost, "deleting the salvage pod");
        let writes = self.runtime.writes();
        writes
            .delete(desired, &target, &pod.metadata, grace_seconds)
            .await
    }

    /// Returns the salvage of a volume if it can run now.
    ///
    /// A quorum takes no late writes, because they would break its guarantees. A volume on a silent node is left alone
    /// even if other nodes could mount it, because the old server may still be running on it.
    async fn if_due<'a>(
        &mut self,
        desired: &'a Desired,
        volume: Arc<PersistentVolumeClaim>,
    ) -> Option<Salvage<'a>> {
        let world = self.runtime.world();
        let instance = names::instance_of_volume(&volume.name_any())?;
        let group = desired.valid.group_of(&instance)?;
        let claim = Claims { world, desired }.cached().remove(&group.name)?;
        let notes = self.volumes.entry(volume.name_any()).or_default();
        if notes.is_refused && is_forced(&volume) {
            *notes = VolumeNotes::default();
        }
        if desired.valid.maintenance.hibernate
            || group.kind == GroupKind::Removed
            || claim.electorate.is_some()
            || volume.metadata.deletion_timestamp.is_some()
            || notes
                .failed_at
                .is_some_and(|at| at.elapsed() < BACKOFF.after(notes.earlier_failures))
        {
            return None;
        }
        // The claim is retired before its pod is deleted.
        let own = self.runtime.own(desired);
        let mounted = own
            .pod(&instance)
            .and_then(|it| own.volume_of(&instance, &it));
        if mounted.is_some_and(|it| it.metadata.name == volume.metadata.name) {
            return None;
        }
        let can_mount = match world.node(annotation(&volume, UNMERGED)?)? {
            Some(node) if !node.out_of_service => node.reports && !node.cordoned,
            _ => {
                if notes.is_pinned.is_none() {
                    notes.is_pinned = Some(read_pin(world, &volume).await.ok()?.is_some());
                }
                notes.is_pinned == Some(false)
            }
        };
        can_mount.then_some(Salvage {
            volume,
            group,
            claim,
        })
    }

    async fn begin(&mut self, desired: &Desired, salvage: &Salvage<'_>) {
        let age_ms = unmerged_ms(&salvage.volume, unix_ms());
        if age_ms.is_none_or(|it| it >= BEGINS_WITHIN_MS) && !is_forced(&salvage.volume) {
            let why = "it was replaced over a week ago, so a merge can undo resets of counters";
            self.refuse(salvage, why);
            return;
        }
        let volume = salvage.volume.name_any();
        tracing::info!(resource = %desired.key, volume, "starting a pod to merge the last writes of a volume");
        self.active_at = Instant::now();
        let pod = json!(salvage_pod(desired, salvage.group, volume));
        let writes = self.runtime.writes();
        let created = writes.create(desired, &pod_target(desired), pod).await;
        if let Err(error) = created {
            self.postpone(salvage, &chain(&error));
        }
    }

    async fn advance(
        &mut self,
        desired: &Desired,
        salvage: &Salvage<'_>,
        pod: &Pod,
    ) -> Result<(), Error> {
        let linked = self.link(desired, salvage, pod).await;
        let linked = linked.map_err(|error| chain(&*error));
        tracing::debug!(resource = %desired.key, ?linked, "progress of the salvage");
        let why = match &linked {
            Ok(Progress::Merged) => return self.finish(desired, salvage).await,
            Ok(Progress::Sending) => {
                self.active_at = Instant::now();
                return Ok(());
            }
            Ok(Progress::Moved(partition)) => {
                let why =
                    format!("a merge would drop those to moved partitions, such as {partition}");
                self.refuse(salvage, &why);
                return Ok(());
            }
            Ok(Progress::Foreign) => "it is empty, or has the data of another resource",
            Ok(Progress::Unlinked) => "its server does not follow the primary",
            Ok(Progress::Waiting(why)) => why,
            Err(error) => error.as_str(),
        };
        if linked == Ok(Progress::Foreign) || self.active_at.elapsed() >= IDLE_TIMEOUT {
            self.postpone(salvage, why);
        }
        Ok(())
    }

    /// Returns the progress of a salvage, and points its server at the primary if necessary.
    async fn link(
        &self,
        desired: &Desired,
        salvage: &Salvage<'_>,
        pod: &Pod,
    ) -> Result<Progress, BoxError> {
        let Some(host) = pod.status.as_ref().and_then(|it| it.pod_ip.clone()) else {
            return Ok(Progress::Waiting("its pod does not start"));
        };
        let port = PORT_REDIS;
        let mut client = self.connect(&Address { host, port }).await?;
        let old = client.status().await?;
        let Some(group) = self.ask_group(desired, salvage).await else {
            return Ok(Progress::Waiting("the primary does not answer"));
        };
        let found = progress(&old, &group);
        // The maps are read after the statuses, so they show every move that has taken a partition out of those.
        if found != Progress::Foreign && desired.valid.is_shard() && !is_forced(&salvage.volume) {
            let volume = client.shard_status().await?;
            let mut primary = self.connect(&group.address).await?;
            let Some(current) = primary.shard_status().await?.assignment else {
                return Ok(Progress::Waiting("the primary has no shard map"));
            };
            if let Some(blocked) = blocked_by_move(&volume, &current) {
                return Ok(blocked);
            }
        }
        if found == Progress::Unlinked {
            client.follow(group.primary.epoch, &group.address).await?;
        }
        Ok(found)
    }

    async fn ask_group(&self, desired: &Desired, salvage: &Salvage<'_>) -> Option<Recipients> {
        let holder = &salvage.claim.instance;
        let mut group = Recipients {
            address: self.runtime.instance(holder)?.address,
            primary: self.ask(holder).await?,
            replicas: Vec::new(),
        };
        for name in desired.valid.instances(salvage.group, None) {
            if name != *holder {
                group.replicas.push(self.ask(&name).await);
            }
        }
        Some(group)
    }

    async fn ask(&self, name: &InstanceName) -> Option<InstanceStatus> {
        let address = self.runtime.instance(name)?.address;
        if address.host.is_empty() {
            return None;
        }
        let mut client = self.connect(&address).await.ok()?;
        client.status().await.ok()
    }

    async fn connect(&self, address: &Address) -> Result<InstanceClient, BoxError> {
        let access = self.runtime.access();
        let connecting = InstanceClient::connect_with_any(address, &access, COMMAND_TIMEOUT);
        Ok(Box::pin(connecting).await?)
    }

    async fn finish(&self, desired: &Desired, salvage: &Salvage<'_>) -> Result<(), Error> {
        let name = salvage.volume.name_any();
        let target = Target::new("PersistentVolumeClaim", &name, Part::Metadata);
        let change = json!({"metadata": {"annotations": {UNMERGED: null}}});
        let writes = self.runtime.writes();
        writes
            .merge(desired, &target, &salvage.volume.metadata, change)
            .await?;
        let slot = &salvage.group.name;
        let message =
            format!("group {slot} has the last writes of {name}, which can be deleted now");
        self.announcer
            .event(&Event::new(Reason::VolumeMerged, message));
        Ok(())
    }

    /// Leaves a volume as it is, and asks the user for a decision once a day.
    fn refuse(&mut self, salvage: &Salvage<'_>, why: &str) {
        let name = salvage.volume.name_any();
        let notes = self.volumes.entry(name.clone()).or_default();
        notes.failed_at = Some(Instant::now());
        notes.earlier_failures = u32::MAX;
        notes.is_refused = true;
        let message = format!(
            "the last writes of {name} are kept, but not merged: {why}. `kubectl annotate pvc {name} \
             {FORCE_MERGE}=true` accepts that; `kubectl tandem delete-volume` gives them up"
        );
        self.announcer
            .event(&Event::new(Reason::VolumeNotMerged, message));
    }

    /// Ends an attempt. The next round deletes its pod.
    fn postpone(&mut self, salvage: &Salvage<'_>, why: &str) {
        let name = salvage.volume.name_any();
        let notes = self.volumes.entry(name.clone()).or_default();
        if notes.failed_at.replace(Instant::now()).is_some() {
            notes.earlier_failures = notes.earlier_failures.saturating_add(1);
        }
        let minutes = BACKOFF.after(notes.earlier_failures).as_secs() / 60;
        let message = format!(
            "the last writes of {name} are not merged: {why}. The next attempt is in {minutes} min; `kubectl tandem \
             delete-volume` gives them up"
        );
        self.announcer
            .event(&Event::new(Reason::VolumeNotMerged, message));
    }
}

/// Whether the user accepts a merge that is not exact.
fn is_forced(volume: &PersistentVolumeClaim) -> bool {
    annotation(volume, FORCE_MERGE) == Some("true")
}

fn pod_target(desired: &Desired) -> Target {
    let name = format!("{}-{SALVAGE}", desired.valid.name);
    Target::new("Pod", name, Part::Whole)
}

/// Builds the pod of an instance, with another name and claim. It may run beside any other pod.
fn salvage_pod(desired: &Desired, group: &GroupSpec, volume: String) -> Pod {
    let instance = DesiredInstance {
        name: desired.valid.name.instance(&group.name, ORDINAL),
        group: group.name.clone(),
        server_id: group.server_id,
    };
    let mut pod = objects::pod(desired, &instance);
    pod.metadata.name = Some(pod_target(desired).name);
    pod.labels_mut().insert(labels::ROLE.into(), SALVAGE.into());
    pod.labels_mut().remove(labels::SLOT);
    pod.annotations_mut()
        .insert(SALVAGES.into(), volume.clone());
    mount(&mut pod, &names::volume(&instance.name), volume);
    let spec = pod.spec.get_or_insert_default();
    if let Some(server) = spec.containers.first_mut() {
        server.env.get_or_insert_default().push(EnvVar {
            name: SALVAGE_VARIABLE.into(),
            value: Some("true".into()),
            ..EnvVar::default()
        });
    }
    spec.readiness_gates = Some(vec![PodReadinessGate {
        condition_type: SALVAGES.into(),
    }]);
    spec.topology_spread_constraints = None;
    if let Some(affinity) = &mut spec.affinity {
        affinity.pod_affinity = None;
        affinity.pod_anti_affinity = None;
    }
    pod
}
