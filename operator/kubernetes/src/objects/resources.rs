//! Requests and limits of the server container.

use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use tandem_plan::fleet::Template;

/// Default requests. A container without any gets almost no CPU on a busy node, and is evicted first. They are
/// not part of the revision of a pod, so no pod is replaced for them.
const REQUESTS: [(&str, &str); 2] = [("cpu", "100m"), ("memory", "128Mi")];

/// Returns the stated requests and limits, with a default request where there is neither. Kubernetes takes a
/// limit as the request.
pub fn resources(template: &Template) -> ResourceRequirements {
    let mut stated = template.resources.clone().unwrap_or_default();
    for (name, amount) in REQUESTS {
        if !stated.limits.contains_key(name) {
            let request = stated.requests.entry(name.into());
            request.or_insert_with(|| Quantity(amount.into()));
        }
    }
    ResourceRequirements {
        requests: Some(stated.requests).filter(|all| !all.is_empty()),
        limits: Some(stated.limits).filter(|all| !all.is_empty()),
        ..ResourceRequirements::default()
    }
}
