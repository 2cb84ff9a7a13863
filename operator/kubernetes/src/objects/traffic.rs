//! The source ranges and the traffic policy of a Service.
//!
//! Users may have set them on the Service itself, and removing the ranges would open it to everyone. So the operator
//! resets a field only if an annotation shows that it came from the specification.

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};
use tandem_api::instances::{ServiceType, TrafficPolicy};

/// Annotation of a Service: those of the two fields that the specification states.
pub(crate) const STATED_FIELDS: &str = "tandem.dev/stated-fields";

const RANGES: &str = "loadBalancerSourceRanges";
const POLICY: &str = "externalTrafficPolicy";

/// Adds the fields that the specification states.
pub(super) fn with_traffic(
    mut service: Service,
    ranges: &[String],
    policy: Option<TrafficPolicy>,
) -> Service {
    let spec = service.spec.get_or_insert_default();
    let mut stated = Vec::new();
    if !ranges.is_empty() {
        spec.load_balancer_source_ranges = Some(ranges.to_vec());
        stated.push(RANGES);
    }
    if let Some(policy) = policy {
        spec.external_traffic_policy = Some(policy.as_str().into());
        stated.push(POLICY);
    }
    if !stated.is_empty() {
        let annotations = service.metadata.annotations.get_or_insert_default();
        annotations.insert(STATED_FIELDS.into(), stated.join(" "));
    }
    service
}

/// Returns the desired `spec` of a Service, with the defaults of the fields that are no longer stated.
pub(super) fn with_resets(mut spec: Value, live: &ObjectMeta) -> Value {
    let stated = live
        .annotations
        .as_ref()
        .and_then(|all| all.get(STATED_FIELDS));
    let was_stated = |field: &str| stated.is_some_and(|it| it.contains(field));
    if was_stated(RANGES) && spec[RANGES].is_null() {
        spec[RANGES] = json!([]);
    }
    // The API server removes the policy when a Service becomes internal.
    let is_exposed = spec["type"] != ServiceType::ClusterIP.as_str();
    if was_stated(POLICY) && spec[POLICY].is_null() && is_exposed {
        spec[POLICY] = TrafficPolicy::Cluster.as_str().into();
    }
    spec
}
