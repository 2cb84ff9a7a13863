//! Cached objects that a resource owns.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::core::v1::Pod;
use kube::api::DynamicObject;
use tandem_api::{InstanceName, ServiceName};
use tandem_plan::suffix::SUFFIX_RO;
use tandem_plan::{Obstacle, ObstacleKind};
use tandem_proto::Contact;

use super::arrange::Services;
use crate::cache::nodes::NodeView;
use crate::cache::slim;
use crate::cache::store::Key;
use crate::desired::Desired;
use crate::names::{self, POD, READER};
use crate::objects::children::Isolation;
use crate::objects::pod::live_meta;
use crate::objects::{backup, external};
use crate::observe::volumes::Volumes;
use crate::observe::volumes::is_retired;
use crate::ownership;
use crate::watch::world::World;

/// A view of the caches that shows only the objects of one resource.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Owned<'a> {
    pub(crate) world: &'a World,
    pub(crate) desired: &'a Desired,
}

impl Owned<'_> {
    pub(crate) fn pods(self) -> BTreeMap<InstanceName, Arc<Pod>> {
        let pods = self.world.pods.of(&self.desired.key).into_iter();
        pods.filter(|(_, pod)| self.is_instance(pod))
            .filter_map(|(name, pod)| Some((InstanceName::parse(&name).ok()?, pod)))
            .collect()
    }

    pub(crate) fn pod(self, name: &InstanceName) -> Option<Arc<Pod>> {
        let pod = self.world.pods.get(&self.desired.key, name.as_str())?;
        self.is_instance(&pod).then_some(pod)
    }

    /// Returns the pod of an instance if it was restored from another namespace, and has to be replaced.
    pub(crate) fn misplaced_pod(self, name: &InstanceName) -> Option<Arc<Pod>> {
        let pod = self.world.pods.get(&self.desired.key, name.as_str());
        pod.filter(|pod| slim::is_misplaced(pod))
    }

    /// Returns the pod of the archiver.
    pub(crate) fn archiver(self) -> Option<Arc<Pod>> {
        let name = names::archiver(&self.desired.valid.name);
        let pod = self.world.pods.get(&self.desired.key, &name);
        pod.filter(|pod| ownership::check("Pod", &pod.metadata, self.desired).is_ok())
    }

    /// Returns the pod that the archiver should have.
    pub(crate) fn wanted_archiver(self) -> Option<Pod> {
        backup::archiver(self.desired, |name| {
            let key = Key::new(&self.desired.key.namespace, name);
            self.world.secret_version(&key)
        })
    }

    fn is_instance(self, pod: &Pod) -> bool {
        ownership::check("Pod", &pod.metadata, self.desired).is_ok() && !slim::is_misplaced(pod)
    }

    /// Returns the state of the node of a pod.
    #[expect(
        clippy::option_option,
        reason = "a node can be unknown, missing or present"
    )]
    pub(crate) fn node_of(self, pod: &Pod) -> Option<Option<NodeView>> {
        let name = pod.spec.as_ref()?.node_name.as_deref()?;
        self.world.node(name)
    }

    /// Returns whether a user's network policy isolates an instance. Its pod may not exist yet, or have labels from
    /// admission.
    pub(crate) fn isolation(self) -> Isolation {
        let (desired, pods) = (self.desired, self.pods());
        let namespace = &desired.key.namespace;
        let planned = desired.valid.groups.iter().flat_map(|group| {
            let names = desired.valid.instances(group, None).into_iter();
            names.map(|name| {
                let meta = live_meta(desired, &name, &group.name);
                let mut labels = group.template.scheduling.pod_labels.clone();
                labels.extend(meta.labels.unwrap_or_default());
                labels.insert(POD.into(), name.to_string());
                labels
            })
        });
        let live = pods.values().filter_map(|it| it.metadata.labels.clone());
        let mut all = live.chain(planned);
        if all.any(|labels| self.world.policies.isolate(namespace, &labels)) {
            Isolation::Closed
        } else {
            Isolation::Open
        }
    }

    /// Returns the volumes that instances use or may use again.
    pub(crate) fn volumes(self) -> Volumes {
        let mut volumes = self.all_volumes();
        volumes.retain(|_, volume| !is_retired(volume));
        volumes
    }

    /// Returns the claim that a pod mounts.
    pub(crate) fn volume_of(
        self,
        name: &InstanceName,
        pod: &Pod,
    ) -> Option<Arc<PersistentVolumeClaim>> {
        let claim = slim::claim_of(pod).map_or_else(|| names::volume(name), str::to_owned);
        self.world.volumes.get(&self.desired.key, &claim)
    }

    /// Whether the pod of a successor mounts a claim.
    pub(crate) fn is_used_by_successor(self, claim: &str) -> bool {
        let pod = names::instance_of_volume(claim).and_then(|it| self.pod(&it.successor()));
        pod.is_some_and(|pod| slim::claim_of(&pod) == Some(claim))
    }

    /// Returns the volumes, including retired ones.
    pub(crate) fn all_volumes(self) -> Volumes {
        let mut volumes = self.world.volumes.of(&self.desired.key);
        let kind = "PersistentVolumeClaim";
        volumes.retain(|_, volume| ownership::check(kind, &volume.metadata, self.desired).is_ok());
        volumes
    }

    pub(crate) fn service(self, name: &str) -> Option<Arc<DynamicObject>> {
        self.world.child("Service", &self.desired.key, name)
    }

    /// Returns where external clients reach the server of a pod.
    pub(crate) fn external_contact(self, name: &InstanceName, pod: &Pod) -> Option<Contact> {
        let service = self
            .service(name.as_str())
            .filter(|_| external::has_ports(pod))?;
        external::contact(&self.desired.valid, name, pod, &service)
    }

    /// Reports the instances that wait for an external address.
    pub(crate) fn external_obstacle(self) -> Option<Obstacle> {
        let fleet = &self.desired.valid;
        fleet.external_access.as_ref()?;
        let lacks_one = |name: &InstanceName| {
            let pod = self.pod(name).filter(|it| external::has_ports(it));
            pod.is_some_and(|pod| self.external_contact(name, &pod).is_none())
        };
        let names: Vec<String> = fleet
            .client_instances()
            .filter(lacks_one)
            .map(|it| it.to_string())
            .collect();
        (!names.is_empty()).then(|| Obstacle {
            kind: ObstacleKind::NoExternalAddress,
            message: format!(
                "External clients cannot reach {}. Check the Services of these names, or set \
                 spec.externalAccess.addresses.",
                names.join(", ")
            ),
            cuts_off: false,
        })
    }

    /// Returns the instance that a Service selects. Of several voters, that is their primary.
    pub(crate) fn selected(self, service: &ServiceName) -> Option<InstanceName> {
        let object = self.service(service.as_str())?;
        let spec = slim::field(&object, "spec")?;
        let selector = spec.get("selector")?;
        let annotations = object.metadata.annotations.as_ref();
        let name = match selector.get(names::POD) {
            Some(pod) => pod.as_str()?,
            None => annotations?.get(names::RW_PRIMARY)?.as_str(),
        };
        InstanceName::parse(name).ok()
    }

    /// Returns the targets of all Services.
    pub(crate) fn services(self) -> Services {
        let reads = |pod: &Pod| {
            let labels = pod.metadata.labels.as_ref();
            labels.is_some_and(|labels| labels.contains_key(READER))
        };
        let targets = |service: &ServiceName| -> Vec<InstanceName> {
            if self.desired.valid.is_sentinel_service(service.suffix()) {
                return self.pods().into_keys().collect();
            }
            if service.suffix() != SUFFIX_RO {
                return self.selected(service).into_iter().collect();
            }
            let readers = self.pods().into_iter().filter(|(_, pod)| reads(pod));
            readers.map(|(name, _)| name).collect()
        };
        let suffixes = self.desired.valid.service_suffixes();
        suffixes
            .map(|suffix| self.desired.valid.name.service(suffix))
            .map(|name| (name.clone(), targets(&name)))
            .collect()
    }
}
