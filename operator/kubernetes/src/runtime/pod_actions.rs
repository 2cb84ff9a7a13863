//! Creates and deletes pods and the objects that they need.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use tandem_api::InstanceName;
use tandem_operator_core::system::clock::unix_ms;
use tandem_plan::outcome::DesiredInstance;
use tandem_plan::placement::Place;

use super::encryption;
use super::nodes::read_pin;
use super::owned::Owned;
use super::secret;
use super::users::check_copy;
use crate::cache::slim::is_misplaced;
use crate::error::Error;
use crate::names::{self, CONTAINER, RESIZE_REFUSED, REVISION, REVISION_PARTS};
use crate::names::{MOVED_AT, RETIRED};
use crate::objects::{self, avoidance, children};
use crate::observe::diagnosis::{SELECTED_NODE, has_ended};
use crate::observe::volumes;
use crate::observe::volumes::size_of_new;
use crate::ownership;
use crate::restore::{Restore, marks};
use crate::watch::world::World;
use crate::write::failures::{Part, Target};
use crate::write::writer::Writes;

/// Grace period of a pod that is killed. With 0 its object could disappear before its container.
const KILL_SECONDS: u32 = 1;
/// Time for which a replica that has moved with its volume does not try that again: a day.
const FOLLOW_PAUSE_MS: u64 = 86_400_000;

/// Actions on the pods of one resource.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PodActions<'a> {
    pub(crate) own: Owned<'a>,
    pub(crate) writes: &'a Writes,
    pub(crate) restore: &'a Restore,
}

impl PodActions<'_> {
    /// Creates the pod of an instance if it does not exist.
    pub(crate) async fn start(self, instance: &DesiredInstance) -> Result<(), Error> {
        let (own, name) = (self.own, &instance.name);
        if let Some(pod) = own.pod(name).or_else(|| own.misplaced_pod(name)) {
            if pod.metadata.deletion_timestamp.is_some() {
                if !self.is_node_gone(&pod) {
                    let (kind, name) = ("Pod", instance.name.to_string());
                    return Err(Error::Terminating { kind, name });
                }
                tracing::warn!(instance = %instance.name, "the node is gone, force-deleting the old pod");
                self.delete(&pod, Some(0)).await?;
            } else if has_ended(&pod) {
                self.delete(&pod, Some(0)).await?;
            } else if is_misplaced(&pod) {
                tracing::warn!(instance = %name, "replacing a pod that was restored from another namespace");
                return self.delete(&pod, None).await;
            } else {
                // The kubelet starts the container.
                return Ok(());
            }
        }
        self.ensure_prerequisites().await?;
        let claim = loop {
            let claim = volumes::current(&own.all_volumes(), name);
            if own.is_used_by_successor(&claim) {
                return Err(Error::VolumeInUse { name: claim });
            }
            if !self.retire_if_superseded(&claim).await? {
                break claim;
            }
        };
        self.ensure_volume(instance, claim.clone()).await?;
        let mut pod = objects::pod(self.own.desired, instance);
        mount(&mut pod, &names::volume(name), claim);
        self.create("Pod", instance.name.to_string(), &pod).await
    }

    /// Kills the pod of an instance, which the next plan creates again.
    pub(crate) async fn restart(self, instance: &DesiredInstance) -> Result<(), Error> {
        let Some(pod) = self.own.pod(&instance.name) else {
            return self.start(instance).await;
        };
        let node = self.own.node_of(&pod);
        if node.is_some_and(|node| node.is_none_or(|node| !node.reports)) {
            return Err(Error::NodeSilent {
                name: instance.name.to_string(),
            });
        }
        self.delete(&pod, Some(KILL_SECONDS)).await
    }

    /// Shuts down an instance, so that the next plan creates it from the current specification.
    pub(crate) async fn replace(self, instance: &DesiredInstance) -> Result<(), Error> {
        match self.own.pod(&instance.name) {
            Some(pod) => {
                check_copy(self.own).await?;
                self.check_next_pod(instance).await?;
                self.delete(&pod, None).await
            }
            None => self.start(instance).await,
        }
    }

    /// Creates the successor of a replica, on the replica's next claim.
    ///
    /// A volume that can follow its pod needs no copy, so the replica is only restarted at first. If the scheduler puts
    /// it back, the next attempt creates a successor.
    pub(crate) async fn begin_move(
        self,
        instance: &DesiredInstance,
        avoid: &[Place],
    ) -> Result<(), Error> {
        let name = &instance.name;
        let successor = DesiredInstance {
            name: name.successor(),
            ..instance.clone()
        };
        let Some(old) = self
            .own
            .pod(name)
            .and_then(|pod| self.own.volume_of(name, &pod))
        else {
            return Ok(());
        };
        if self.own.pod(&successor.name).is_some() || self.discard_next_volume(name).await? {
            return Ok(());
        }
        self.check_next_pod(instance).await?;
        let needs_only_node =
            !avoid.is_empty() && avoid.iter().all(|it| matches!(it, Place::Node(_)));
        let has_tried =
            volumes::since_move_ms(&old, unix_ms()).is_some_and(|ms| ms < FOLLOW_PAUSE_MS);
        if needs_only_node && !has_tried && self.can_follow(&old).await? {
            tracing::info!(instance = %name, "restarting a replica whose volume can follow it");
            self.annotate(&old, json!({MOVED_AT: unix_ms().to_string()}))
                .await?;
            return self.stop(name).await;
        }
        if avoid.is_empty() {
            // The new volume may fill up like the old one.
            self.annotate(&old, json!({MOVED_AT: unix_ms().to_string()}))
                .await?;
        }
        let claim = volumes::of_successor(&self.own.all_volumes(), name);
        if self.retire_if_superseded(&claim).await? {
            return Ok(());
        }
        tracing::info!(instance = %name, %claim, ?avoid, "creating a successor");
        self.ensure_volume(instance, claim.clone()).await?;
        let mut pod = objects::pod(self.own.desired, &successor);
        mount(&mut pod, &names::volume(&successor.name), claim);
        avoidance::avoid(&mut pod, avoid);
        self.create("Pod", successor.name.to_string(), &pod).await
    }

    /// Retires a claim that no pod mounts if it is superseded, and returns whether it was.
    async fn retire_if_superseded(self, name: &str) -> Result<bool, Error> {
        let desired = self.own.desired;
        let claim = self.own.volumes().remove(name);
        let Some(claim) = claim.filter(|it| volumes::is_superseded(it, desired)) else {
            return Ok(false);
        };
        tracing::info!(claim = name, "retiring a claim that was never bound");
        let target = Target::new("PersistentVolumeClaim", name, Part::Metadata);
        // The version makes the write fail if the claim has been bound meanwhile.
        let change = json!({"metadata": {
            "resourceVersion": claim.metadata.resource_version,
            "annotations": {RETIRED: "it was never bound, and spec.storage has changed"},
        }});
        self.writes
            .merge(desired, &target, &claim.metadata, change)
            .await?;
        Ok(true)
    }

    /// Whether a claim has a volume that is not pinned to a node.
    async fn can_follow(self, claim: &PersistentVolumeClaim) -> Result<bool, Error> {
        let name = claim.name_any();
        let pin = read_pin(self.own.world, claim).await;
        let pin = pin.map_err(Error::api("read the volume of", &name))?;
        Ok(volumes::is_bound(claim) && pin.is_none())
    }

    /// Retires the claim of a cancelled move, and returns whether there was one. A claim that has neither a node nor a
    /// volume is kept for the next move.
    async fn discard_next_volume(self, instance: &InstanceName) -> Result<bool, Error> {
        let all = self.own.all_volumes();
        let Some(claim) = all.get(&volumes::of_successor(&all, instance)) else {
            return Ok(false);
        };
        if !volumes::is_bound(claim) && volumes::annotation(claim, SELECTED_NODE).is_none() {
            return Ok(false);
        }
        tracing::info!(%instance, claim = %claim.name_any(), "retiring the volume of a cancelled move");
        let marks = json!({RETIRED: "its move was cancelled", MOVED_AT: unix_ms().to_string()});
        self.annotate(claim, marks).await?;
        Ok(true)
    }

    async fn annotate(
        self,
        claim: &PersistentVolumeClaim,
        annotations: Value,
    ) -> Result<(), Error> {
        let target = Target::new("PersistentVolumeClaim", claim.name_any(), Part::Metadata);
        let change = json!({"metadata": {"annotations": annotations}});
        self.writes
            .merge(self.own.desired, &target, &claim.metadata, change)
            .await
    }

    /// Retires the volume of an instance and removes its pod, so that the next plan creates it on its next volume. The
    /// pod of a lost node may still run, but then on a volume and with an id that no longer count.
    pub(crate) async fn relocate(
        self,
        instance: &DesiredInstance,
        from: &Place,
    ) -> Result<(), Error> {
        let Some(pod) = self.own.pod(&instance.name) else {
            return Ok(());
        };
        self.check_next_pod(instance).await?;
        let is_lost = matches!(from, Place::LostNode(_) | Place::LostWithWrites(_));
        let successor = instance.name.successor();
        let next = self
            .own
            .pod(&successor)
            .and_then(|it| self.own.volume_of(&successor, &it));
        match next.filter(|it| !volumes::is_retired(it)) {
            // The next pod may take such a volume back to the crowded node.
            Some(next) if self.can_follow(&next).await.unwrap_or(true) => {
                self.annotate(&next, json!({MOVED_AT: unix_ms().to_string()}))
                    .await?;
            }
            Some(_) => {}
            None if is_lost => {
                self.discard_next_volume(&instance.name).await?;
            }
            // The successor has disappeared since the plan.
            None => return Ok(()),
        }
        if let Some(claim) = self.own.volume_of(&instance.name, &pod) {
            let mut marks = json!({RETIRED: format!("left {from}")});
            if let Place::LostWithWrites(node) = from {
                marks[names::UNMERGED] = json!(node);
                marks[names::REPLACED_AT] = json!(unix_ms().to_string());
            }
            self.annotate(&claim, marks).await?;
        }
        self.delete(&pod, is_lost.then_some(0)).await
    }

    /// Validates the next pod of an instance with a dry run, so that a mistake does not cost the running pod.
    async fn check_next_pod(self, instance: &DesiredInstance) -> Result<(), Error> {
        let Owned { world, desired } = self.own;
        if let Some(name) = &desired.valid.secret_name {
            let found = secret::read(world, &desired.key.namespace, name).await?;
            let key = desired.valid.auth.key();
            if found.is_none_or(|found| secret::text(&found, key).is_none()) {
                let (secret, key) = (name.clone(), key.into());
                return Err(Error::NoPassword { key, secret });
            }
        }
        encryption::check_for_new_pod(self.own).await?;
        let pods: Api<Pod> = world.api(Some(&desired.key.namespace));
        let mut params = names::create_params();
        params.dry_run = true;
        match pods.create(&params, &objects::pod(desired, instance)).await {
            // The running pod still takes up the quota and the name. Both are checked after the policies.
            Err(kube::Error::Api(status))
                if status.code == 409 || status.message.contains("exceeded quota") =>
            {
                Ok(())
            }
            made => made
                .map(drop)
                .map_err(Error::api("create", instance.name.as_str())),
        }
    }

    /// Resizes a pod in place. A refusal is recorded on the pod, and the next plan replaces it.
    pub(crate) async fn resize(self, instance: &DesiredInstance, pod: &Pod) -> Result<(), Error> {
        let Owned { world, desired } = self.own;
        let (template, name) = (desired.template(&instance.group), instance.name.to_string());
        let mut resources = json!(objects::resources(&template));
        resources["$patch"] = json!("replace");
        let change = Patch::Strategic(json!({
            "metadata": {"uid": pod.metadata.uid},
            "spec": {"containers": [{"name": CONTAINER, "resources": resources}]},
        }));
        let pods: Api<Pod> = world.api(Some(&desired.key.namespace));
        let revision = objects::revision(desired, &template);
        let annotations = match pods
            .patch_subresource("resize", &name, &PatchParams::default(), &change)
            .await
        {
            Ok(_) => {
                let parts = json!(objects::revision_parts(desired, &template)).to_string();
                json!({REVISION: revision, REVISION_PARTS: parts})
            }
            // Forbidden, not offered by this cluster, or not possible for this change.
            Err(kube::Error::Api(status)) if [403, 404, 422].contains(&status.code) => {
                tracing::info!(
                    instance = name,
                    reason = status.message,
                    "not resized in place"
                );
                json!({RESIZE_REFUSED: revision})
            }
            Err(error) => return Err(Error::api("resize", &name)(error)),
        };
        let target = Target::new("Pod", name, Part::Metadata);
        let change = json!({"metadata": {"annotations": annotations}});
        self.writes
            .merge(desired, &target, &pod.metadata, change)
            .await
    }

    /// Shuts down an instance. The volume of a successor is retired, unless it was handed over.
    pub(crate) async fn stop(self, instance: &InstanceName) -> Result<(), Error> {
        let Some(pod) = self.own.pod(instance) else {
            return Ok(());
        };
        if let Some(predecessor) = instance.predecessor() {
            self.discard_next_volume(&predecessor).await?;
        }
        let node = self.own.node_of(&pod);
        let is_lost = node.is_some_and(|node| node.is_none_or(|node| !node.reports));
        // Only its kubelet would end the wait of a pod that is terminating.
        let is_stuck = is_lost && pod.metadata.deletion_timestamp.is_some();
        self.delete(&pod, is_stuck.then_some(0)).await
    }

    /// Creates the volume of an instance. Volumes outlive the resource, so the resource must still exist.
    async fn ensure_volume(self, instance: &DesiredInstance, name: String) -> Result<(), Error> {
        let Owned { world, desired } = self.own;
        let kind = "PersistentVolumeClaim";
        let volumes = self.own.volumes();
        if let Some(found) = volumes.get(&name) {
            return if found.metadata.deletion_timestamp.is_some() {
                Err(Error::Terminating { kind, name })
            } else {
                Ok(())
            };
        }
        let resources = World::resource(desired.kind);
        let resources = world.api_of(&resources, Some(&desired.key.namespace));
        let resource = resources.get_metadata_opt(&desired.key.name).await;
        let resource = resource.map_err(Error::api("get resource", &desired.key.name))?;
        let uid = resource.and_then(|resource| resource.metadata.uid);
        if uid.as_ref() != Some(&desired.owner.uid) {
            return Err(Error::ResourceGone);
        }
        let size = size_of_new(&volumes, desired, &instance.group);
        let mut volume = objects::volume(desired, instance, size);
        volume.metadata.name = Some(name.clone());
        let mark = marks::of_new(desired, self.restore.stage(desired, &volumes));
        let annotations = volume.metadata.annotations.get_or_insert_default();
        annotations.extend(mark.map(|mark| (names::RESTORE.into(), mark)));
        self.create(kind, name, &volume).await
    }

    /// Creates the objects that a pod needs to start.
    async fn ensure_prerequisites(self) -> Result<(), Error> {
        let Owned { world, desired } = self.own;
        for child in children::needed_by_pods(desired) {
            let (kind, name) = (child.kind, child.name().to_string());
            let live = world.child(kind, &desired.key, &name);
            if live.is_some_and(|live| ownership::check(kind, &live.metadata, desired).is_ok()) {
                continue;
            }
            if kind == "ConfigMap" && desired.refused_config.is_some() {
                return Err(Error::NoConfig);
            }
            match self.create(kind, name, &child.value).await {
                // The account has no permissions and no token, so a foreign one works as well.
                Err(Error::NameTaken { .. }) if kind == "ServiceAccount" => {}
                made => made?,
            }
        }
        Ok(())
    }

    async fn create(
        self,
        kind: &'static str,
        name: String,
        object: &impl serde::Serialize,
    ) -> Result<(), Error> {
        let object =
            serde_json::to_value(object).map_err(|source| Error::Encode { what: kind, source })?;
        let target = Target::new(kind, name, Part::Whole);
        self.writes.create(self.own.desired, &target, object).await
    }

    async fn delete(self, pod: &Pod, grace_seconds: Option<u32>) -> Result<(), Error> {
        let target = Target::new("Pod", pod.name_any(), Part::Whole);
        let deleted = self
            .writes
            .delete(self.own.desired, &target, &pod.metadata, grace_seconds);
        deleted.await
    }

    /// Whether the node of a pod was deleted or tainted as out of service. Only then is it safe to assume that
    /// the pod has exited.
    fn is_node_gone(self, pod: &Pod) -> bool {
        match self.own.node_of(pod) {
            Some(None) => true,
            Some(Some(node)) => node.out_of_service,
            None => false,
        }
    }
}

/// Makes a pod mount `claim` instead of the first claim of its instance.
pub(super) fn mount(pod: &mut Pod, first: &str, claim: String) {
    let volumes = pod.spec.iter_mut().flat_map(|it| &mut it.volumes).flatten();
    let mut claims = volumes.filter_map(|it| it.persistent_volume_claim.as_mut());
    if let Some(found) = claims.find(|it| it.claim_name == first) {
        found.claim_name = claim;
    }
}
