//! The Services for clients outside of Kubernetes, and the addresses that they have been given.
//!
//! They lead to ports of their own, by which a server knows which addresses a client needs.

use k8s_openapi::api::core::v1::{Pod, Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::DynamicObject;
use tandem_api::InstanceName;
use tandem_api::instances::{Metadata, ServiceType};
use tandem_plan::contact::to_contact;
use tandem_plan::fleet::Fleet;
use tandem_proto::Contact;

use super::meta::meta_with;
use super::service::port;
use super::traffic::with_traffic;
use crate::cache::slim;
use crate::desired::Desired;
use crate::names::{EXTERNAL_OFFSET, PORT_REDIS, PORT_RW, PORT_SENTINEL, pod_selector};

/// Annotation of a pod whose server has the ports for external clients.
pub(super) const HAS_PORTS: &str = "tandem.dev/external-ports";

/// Iterates over the names and numbers of the ports of each Service.
fn ports(fleet: &Fleet) -> impl Iterator<Item = (&'static str, u16)> {
    let sentinel = fleet.sentinel.as_ref().map(|_| ("sentinel", PORT_SENTINEL));
    let all = [("redis", PORT_REDIS), ("rw", PORT_RW)]
        .into_iter()
        .chain(sentinel);
    all.filter(|_| fleet.external_access.is_some())
}

/// Iterates over the ports of a pod that the Services lead to.
pub(super) fn target_ports(fleet: &Fleet) -> impl Iterator<Item = u16> {
    ports(fleet).map(|(_, number)| number + EXTERNAL_OFFSET)
}

/// Builds the Service of each instance.
pub(super) fn services(desired: &Desired) -> Vec<Service> {
    let fleet = &desired.valid;
    let Some(access) = &fleet.external_access else {
        return Vec::new();
    };
    let own = |name: &str| Metadata {
        labels: access.labels.clone(),
        annotations: (access.annotations.iter())
            .map(|(key, value)| (key.clone(), value.replace("{instance}", name)))
            .collect(),
    };
    let balancer = Some(access).filter(|it| it.kind == ServiceType::LoadBalancer);
    let port = |(name, number): (&str, u16)| ServicePort {
        target_port: Some(IntOrString::Int((number + EXTERNAL_OFFSET).into())),
        ..port(name, number)
    };
    let service = |instance: InstanceName| Service {
        metadata: meta_with(desired, instance.as_str(), &own(instance.as_str())),
        spec: Some(ServiceSpec {
            selector: Some(pod_selector(&fleet.name, Some(&instance))),
            ports: Some(ports(fleet).map(port).collect()),
            publish_not_ready_addresses: Some(true),
            type_: Some(access.kind.as_str().into()),
            load_balancer_class: balancer.and_then(|it| it.load_balancer_class.clone()),
            load_balancer_source_ranges: Some(
                balancer.map_or_default(|it| it.load_balancer_source_ranges.clone()),
            ),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    };
    fleet
        .client_instances()
        .map(service)
        .map(|it| with_traffic(it, &[], access.external_traffic_policy))
        .collect()
}

/// Whether the server of a pod accepts an external address.
pub(crate) fn has_ports(pod: &Pod) -> bool {
    let annotations = pod.metadata.annotations.as_ref();
    annotations.is_some_and(|all| all.contains_key(HAS_PORTS))
}

/// Returns where external clients reach an instance, once its pod and its Service show that.
pub(crate) fn contact(
    fleet: &Fleet,
    name: &InstanceName,
    pod: &Pod,
    service: &DynamicObject,
) -> Option<Contact> {
    let (access, spec) = (
        fleet.external_access.as_ref()?,
        slim::field(service, "spec")?,
    );
    let (host, field) = match access.kind {
        ServiceType::LoadBalancer => (slim::load_balancer(service), "port"),
        ServiceType::NodePort => (pod.status.as_ref()?.host_ip.as_deref(), "nodePort"),
        ServiceType::ClusterIP => (None, "port"),
    };
    let number = |name: &str| {
        let port = spec["ports"]
            .as_array()?
            .iter()
            .find(|it| it["name"] == name)?;
        u16::try_from(port[field].as_u64()?).ok()
    };
    let found = Contact {
        host: host.unwrap_or_default().into(),
        port: number("redis")?,
        rw_port: number("rw")?,
        sentinel_port: number("sentinel").unwrap_or(0),
    };
    match access.addresses.get(name.as_str()) {
        Some(given) => Some(to_contact(given, &found)),
        None => host.map(|_| found),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tandem_api::SingleMaster;
    use tandem_plan::Kind as _;

    use super::*;
    use crate::cache::slim::Cached as _;
    use crate::decode::from_json;

    #[test]
    fn the_address_comes_from_the_load_balancer_the_node_or_the_specification() {
        let found = |access: Value, ingress: Value| {
            let spec = from_json(&json!({"auth": {}, "externalAccess": access})).unwrap();
            let fleet = SingleMaster::new("sm", spec).validate().unwrap();
            let mut pod: Pod = from_json(&json!({"status": {"hostIP": "10.0.0.9"}})).unwrap();
            let mut service: DynamicObject = from_json(&json!({
                "metadata": {},
                "spec": {"ports": [
                    {"name": "redis", "port": 6379, "nodePort": 30001},
                    {"name": "rw", "port": 5379, "nodePort": 30002},
                ]},
                "status": {"loadBalancer": {"ingress": ingress}},
            }))
            .unwrap();
            pod.slim();
            service.slim();
            let name = InstanceName::parse("sm-a-0").unwrap();
            contact(&fleet, &name, &pod, &service).map_or(String::new(), |it| it.to_string())
        };
        let balancer = || json!({"type": "LoadBalancer"});
        assert_eq!(found(balancer(), json!([])), "");
        assert_eq!(
            found(balancer(), json!([{"ip": "192.0.2.1"}])),
            "192.0.2.1 6379 5379 0"
        );
        assert_eq!(
            found(balancer(), json!([{"hostname": "lb.example"}])),
            "lb.example 6379 5379 0"
        );
        assert_eq!(
            found(json!({"type": "NodePort"}), json!([])),
            "10.0.0.9 30001 30002 0"
        );
        let given = json!({"type": "ClusterIP", "addresses": {"sm-a-0": {"host": "a.example", "port": 7000}}});
        assert_eq!(found(given, json!([])), "a.example 7000 5379 0");
    }
}
