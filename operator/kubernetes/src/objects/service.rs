//! The Services: those that follow the roles, and a headless one for the DNS names of the pods.

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use tandem_api::instances::{Metadata, RwTargets};
use tandem_plan::suffix::{SUFFIX_DUPLICATION, SUFFIX_RO, SUFFIX_RW};

use super::meta::{meta, meta_with};
use super::traffic::with_traffic;
use crate::desired::Desired;
use crate::names::{
    PORT_DUPLICATION, PORT_LINK, PORT_METRICS, PORT_REDIS, PORT_SENTINEL, READER, pod_selector,
    selector,
};

pub(super) fn port(name: &str, number: u16) -> ServicePort {
    ServicePort {
        name: Some(name.into()),
        protocol: Some("TCP".into()),
        port: i32::from(number),
        target_port: Some(IntOrString::String(name.into())),
        ..ServicePort::default()
    }
}

/// Builds the Service with this suffix. `-sentinel` selects all ready pods, and `-ro` those with a label that the
/// operator sets. The others select one pod, initially none, and do not wait for its readiness probe.
pub(super) fn pointed(desired: &Desired, suffix: &str) -> Service {
    let is_sentinel = desired.valid.is_sentinel_service(suffix);
    let selected = if is_sentinel {
        selector(&desired.valid.name)
    } else if suffix == SUFFIX_RO {
        let mut selected = selector(&desired.valid.name);
        selected.insert(READER.into(), "true".into());
        selected
    } else {
        pod_selector(&desired.valid.name, None)
    };
    let offered = desired.valid.services.get(suffix);
    let offered = offered.cloned().unwrap_or_default();
    let own = Metadata {
        labels: offered.labels,
        annotations: offered.annotations,
    };
    let metadata = meta_with(desired, desired.valid.name.service(suffix).as_str(), &own);
    // Pods do not declare the ports that only some resources use, so that a duplication does not replace them.
    let undeclared = |number: u16| ServicePort {
        target_port: Some(IntOrString::Int(number.into())),
        ..port(suffix, number)
    };
    let port = match suffix {
        SUFFIX_DUPLICATION => undeclared(PORT_DUPLICATION),
        _ if is_sentinel => undeclared(PORT_SENTINEL),
        _ => port("redis", PORT_REDIS),
    };
    // A voter that is starting would refuse its share of the connections.
    let selects_voters = suffix == SUFFIX_RW && desired.valid.rw_targets == RwTargets::Voters;
    let service = Service {
        metadata,
        spec: Some(ServiceSpec {
            selector: Some(selected),
            ports: Some(vec![port]),
            publish_not_ready_addresses: Some(
                !selects_voters && !desired.valid.is_balanced(suffix),
            ),
            type_: Some(offered.kind.as_str().into()),
            // Any other value could keep clients from a writer on another node, or tie them to a former writer.
            internal_traffic_policy: Some("Cluster".into()),
            session_affinity: Some("None".into()),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    };
    let ranges = &offered.load_balancer_source_ranges;
    with_traffic(service, ranges, offered.external_traffic_policy)
}

/// Builds the headless Service, which gives each pod a DNS name.
pub(super) fn headless(desired: &Desired) -> Service {
    Service {
        metadata: meta(desired, desired.valid.name.as_str()),
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".into()),
            selector: Some(selector(&desired.valid.name)),
            ports: Some(vec![
                port("redis", PORT_REDIS),
                port("link", PORT_LINK),
                port("metrics", PORT_METRICS),
            ]),
            publish_not_ready_addresses: Some(true),
            type_: Some("ClusterIP".into()),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}
