//! Reduces watched objects to the fields that the operator reads.
//!
//! A resource has about 25 objects, so they dominate the operator's memory. Code that needs another field of a
//! cached object has to keep it here.

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Volume;
use k8s_openapi::api::core::v1::{
    Container, ContainerStatus, Node, NodeCondition, NodeStatus, PersistentVolumeClaim, Pod,
    PodSpec, PodStatus, ResourceRequirements, Secret,
};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::DynamicObject;
use kube::core::PartialObjectMeta;
use serde_json::Value;
use tandem_config::deployment;

use crate::names::{CONTAINER, REPORTS_SUFFIX, SLICE_SERVICE, instance_of_volume};
use crate::tls_stage;

/// Field of a cached Service with the host of its load balancer.
const LOAD_BALANCER: &str = "loadBalancer";

/// An object that is cached.
pub trait Cached: Clone {
    /// Removes the fields that the operator does not read.
    fn slim(&mut self) {}

    /// Whether an update changed only fields that [`Self::slim`] removes.
    fn is_same(&self, _old: &Self) -> bool {
        false
    }

    /// Derives the resource from the name of the object.
    fn resource(&self) -> Option<String> {
        None
    }
}

impl Cached for Pod {
    fn slim(&mut self) {
        let namespace = self.metadata.namespace.as_deref();
        self.spec = self.spec.take().map(|spec| PodSpec {
            node_name: spec.node_name,
            // A first claim has the name that follows from the pod's.
            volumes: (spec.volumes.into_iter().flatten())
                .find(is_later_claim)
                .map(|it| vec![it]),
            containers: spec
                .containers
                .into_iter()
                .filter(|one| one.name == CONTAINER)
                .map(|one| essentials(one, namespace))
                .collect(),
            ..PodSpec::default()
        });
        self.status = self.status.take().map(pod_status);
    }
}

fn is_later_claim(volume: &Volume) -> bool {
    let name = volume
        .persistent_volume_claim
        .as_ref()
        .map(|it| it.claim_name.as_str());
    name.is_some_and(|name| name.contains('.') && instance_of_volume(name).is_some())
}

/// Returns the claim for the data of a cached pod, unless that is the first one of its instance.
pub(crate) fn claim_of(pod: &Pod) -> Option<&str> {
    let volume = pod
        .spec
        .as_ref()?
        .volumes
        .as_ref()?
        .iter()
        .find(|it| is_later_claim(it))?;
    Some(&volume.persistent_volume_claim.as_ref()?.claim_name)
}

/// Keeps the image, the limits and the TLS stage of a container, and the name of its deployment if that is in another
/// namespace.
fn essentials(container: Container, namespace: Option<&str>) -> Container {
    let limits = container.resources.and_then(|all| all.limits);
    let resources = limits.map(|limits| ResourceRequirements {
        limits: Some(limits),
        ..ResourceRequirements::default()
    });
    let all = container.args.iter().flatten();
    let of_tls = all.filter(|it| tls_stage::ARGUMENTS.contains(&it.as_str()));
    let args = Some(of_tls.cloned().collect::<Vec<_>>()).filter(|it| !it.is_empty());
    let elsewhere = container.env.into_iter().flatten().find(|variable| {
        let parts = variable.value.as_ref().and_then(|it| it.split_once('/'));
        variable.name == deployment::VARIABLE
            && parts.is_some_and(|(made_in, _)| Some(made_in) != namespace)
    });
    Container {
        image: container.image,
        resources,
        args,
        env: elsewhere.map(|variable| vec![variable]),
        ..Container::default()
    }
}

/// Whether a cached pod was restored from another namespace, so that its server has the deployment name of the
/// original. This applies only once the server has started, because an init container may still be restoring the
/// volume.
pub(crate) fn is_misplaced(pod: &Pod) -> bool {
    let mut containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let statuses = pod.status.iter().flat_map(|it| &it.container_statuses);
    containers.any(|one| one.env.is_some())
        && statuses.flatten().any(|one| one.container_id.is_some())
}

fn pod_status(mut status: PodStatus) -> PodStatus {
    if let Some(conditions) = &mut status.conditions {
        conditions.retain(|one| {
            matches!(
                &*one.type_,
                "Ready" | "PodScheduled" | "DisruptionTarget" | "PodResizePending"
            )
        });
    }
    let containers = status.container_statuses.into_iter().flatten();
    let server = containers.filter(|one| one.name == CONTAINER);
    let server = server.map(|one| ContainerStatus {
        name: one.name,
        image: one.image,
        container_id: one.container_id,
        restart_count: one.restart_count,
        state: one.state,
        last_state: one.last_state,
        ..ContainerStatus::default()
    });
    PodStatus {
        phase: status.phase,
        reason: status.reason,
        pod_ip: status.pod_ip,
        host_ip: status.host_ip,
        conditions: status.conditions,
        container_statuses: Some(server.collect()),
        ..PodStatus::default()
    }
}

impl Cached for PersistentVolumeClaim {
    fn resource(&self) -> Option<String> {
        let instance = instance_of_volume(self.metadata.name.as_deref()?)?;
        Some(instance.resource().to_string())
    }
}

impl Cached for EndpointSlice {
    fn slim(&mut self) {
        self.ports = None;
        self.metadata.annotations = None;
        self.metadata.owner_references = None;
        if let Some(labels) = &mut self.metadata.labels {
            labels.retain(|key, _| key == SLICE_SERVICE);
        }
        for endpoint in &mut self.endpoints {
            *endpoint = Endpoint {
                target_ref: endpoint.target_ref.take(),
                ..Endpoint::default()
            };
        }
    }
}

impl Cached for Lease {}

impl Cached for DynamicObject {
    fn slim(&mut self) {
        let Some(fields) = self.data.as_object_mut() else {
            return;
        };
        let status = fields.remove("status").unwrap_or_default();
        let ingress = &status["loadBalancer"]["ingress"][0];
        if let Some(host) = ingress.get("hostname").or(ingress.get("ip")) {
            fields.insert(LOAD_BALANCER.into(), host.clone());
        }
        // The text takes a tenth of the memory of the parsed value. `field` parses it again.
        if let Some(spec) = fields.get_mut("spec").filter(|spec| spec.is_object()) {
            *spec = spec.to_string().into();
        }
        // Reports are read only at startup, and twenty of them are larger than all other objects.
        let name = self.metadata.name.as_deref();
        if name.is_some_and(|name| name.ends_with(REPORTS_SUFFIX)) {
            fields.remove("data");
        }
    }
}

/// Returns the host of the load balancer of a cached Service.
pub(crate) fn load_balancer(service: &DynamicObject) -> Option<&str> {
    service.data.get(LOAD_BALANCER)?.as_str()
}

/// Returns a top-level field of a cached object.
pub(crate) fn field(object: &DynamicObject, name: &str) -> Option<Value> {
    match object.data.get(name)? {
        Value::String(text) if name == "spec" => serde_json::from_str(text).ok(),
        value => Some(value.clone()),
    }
}

/// Keeps neither version nor heartbeat time, so that a heartbeat of the kubelet is not a change.
impl Cached for Node {
    fn is_same(&self, old: &Self) -> bool {
        self == old
    }

    fn slim(&mut self) {
        self.metadata = ObjectMeta {
            name: self.metadata.name.take(),
            labels: self.metadata.labels.take(),
            ..ObjectMeta::default()
        };
        let conditions = self.status.take().and_then(|status| status.conditions);
        let ready = conditions
            .into_iter()
            .flatten()
            .filter(|one| one.type_ == "Ready");
        let ready = ready.map(|one| NodeCondition {
            type_: one.type_,
            status: one.status,
            last_transition_time: one.last_transition_time,
            ..NodeCondition::default()
        });
        self.status = Some(NodeStatus {
            conditions: Some(ready.collect()),
            ..NodeStatus::default()
        });
    }
}

/// Drops the annotations too, in which `kubectl apply` repeats the secret data.
impl Cached for PartialObjectMeta<Secret> {
    fn slim(&mut self) {
        self.metadata = ObjectMeta {
            name: self.metadata.name.take(),
            namespace: self.metadata.namespace.take(),
            resource_version: self.metadata.resource_version.take(),
            ..ObjectMeta::default()
        };
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cache::nodes::NodeView;
    use crate::decode::from_json;

    #[test]
    fn a_heartbeat_does_not_change_a_node_but_its_loss_does() {
        let node = |second: u8, status: &str| {
            let time = format!("2026-01-01T00:00:0{second}Z");
            let mut node: Node = from_json(&json!({
                "metadata": {"name": "n", "resourceVersion": second.to_string()},
                "spec": {"unschedulable": true},
                "status": {"conditions": [{"type": "Ready", "status": status, "lastHeartbeatTime": time}]},
            }))
            .unwrap();
            let view = NodeView::of(&node);
            node.slim();
            assert_eq!(NodeView::of(&node), view);
            node
        };
        assert_eq!(node(1, "True"), node(2, "True"));
        assert_ne!(node(1, "True"), node(1, "Unknown"));
    }
}
