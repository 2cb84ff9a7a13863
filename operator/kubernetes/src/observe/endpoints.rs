//! Checks in the `EndpointSlices` that the cluster routes `-rw` to the pod that the Service selects. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use k8s_openapi::api::discovery::v1::EndpointSlice;
use tandem_api::{InstanceName, ServiceName};
use tandem_plan::{Obstacle, ObstacleKind};

use crate::names::SLICE_SERVICE;

/// How long `EndpointSlices` may lag behind a Service before that is reported. Usually they take milliseconds.
const SLICE_DELAY_MAX: Duration = Duration::from_secs(2);

/// The target that the slices lack, and since when.
#[derive(Debug, Default)]
pub(crate) struct Endpoints {
    behind: Option<(InstanceName, Instant)>,
}

impl Endpoints {
    /// Compares the slices of a service with the instance that it selects.
    pub(crate) fn obstacle(
        &mut self,
        service: &ServiceName,
        target: Option<&InstanceName>,
        slices: &BTreeMap<String, Arc<EndpointSlice>>,
        now: Instant,
    ) -> Option<Obstacle> {
        let target = target.filter(|target| is_missing(service, target, slices));
        let Some(target) = target else {
            self.behind = None;
            return None;
        };
        let (_, since) = self
            .behind
            .take_if(|(behind, _)| behind == target)
            .unwrap_or_else(|| (target.clone(), now));
        self.behind = Some((target.clone(), since));
        (now - since >= SLICE_DELAY_MAX).then(|| Obstacle {
            kind: ObstacleKind::NotRouted,
            message: format!(
                "Service {service} selects {target}, but its EndpointSlices do not contain it. Check \
                 that the pod exists, and that kube-controller-manager is running."
            ),
            cuts_off: true,
        })
    }
}

/// Whether the Service has slices and none contains the pod. Having no slices proves nothing, because the operator may
/// not be allowed to list them.
fn is_missing(
    service: &ServiceName,
    target: &InstanceName,
    slices: &BTreeMap<String, Arc<EndpointSlice>>,
) -> bool {
    let is_of_service = |slice: &&Arc<EndpointSlice>| {
        let labels = slice.metadata.labels.as_ref();
        labels
            .and_then(|labels| labels.get(SLICE_SERVICE))
            .map(String::as_str)
            == Some(service.as_str())
    };
    let mut pods = slices.values().filter(is_of_service).map(|slice| {
        let endpoints = slice.endpoints.iter();
        let refs = endpoints.filter_map(|endpoint| endpoint.target_ref.as_ref()?.name.as_deref());
        refs.collect::<Vec<_>>()
    });
    let mut is_seen = false;
    let has_it = pods.any(|pods| {
        is_seen = true;
        pods.contains(&target.as_str())
    });
    is_seen && !has_it
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::decode::from_json;

    fn slices(pods: &[&str]) -> BTreeMap<String, Arc<EndpointSlice>> {
        let endpoints: Vec<_> = pods
            .iter()
            .map(
                |pod| json!({"addresses": ["10.0.0.1"], "targetRef": {"kind": "Pod", "name": pod}}),
            )
            .collect();
        let slice = from_json(&json!({
            "metadata": {"name": "dm-rw-x", "labels": {SLICE_SERVICE: "dm-rw"}},
            "addressType": "IPv4", "endpoints": endpoints,
        }));
        [("dm-rw-x".to_string(), Arc::new(slice.unwrap()))].into()
    }

    #[test]
    fn stale_slices_are_reported_after_a_delay() {
        let service = ServiceName::parse("dm-rw").unwrap();
        let (a, b) = ("dm-a-0", "dm-b-0");
        let (a, b) = (
            InstanceName::parse(a).unwrap(),
            InstanceName::parse(b).unwrap(),
        );
        let begun = Instant::now();
        let mut endpoints = Endpoints::default();
        let mut is_reported = |target, slices: &_, after: Duration| {
            let reported = endpoints.obstacle(&service, target, slices, begun + after);
            reported.is_some()
        };
        let stale = slices(&["dm-a-0"]);
        assert!(!is_reported(Some(&a), &stale, Duration::ZERO));
        assert!(
            !is_reported(Some(&b), &stale, Duration::ZERO),
            "it has just moved"
        );
        assert!(is_reported(Some(&b), &stale, SLICE_DELAY_MAX));
        assert!(!is_reported(
            Some(&b),
            &slices(&["dm-b-0"]),
            SLICE_DELAY_MAX
        ));
        assert!(
            !is_reported(Some(&b), &stale, SLICE_DELAY_MAX),
            "the delay restarts"
        );
        assert!(
            !is_reported(Some(&b), &BTreeMap::new(), 3 * SLICE_DELAY_MAX),
            "no slices are visible"
        );
        assert!(!is_reported(None, &stale, 9 * SLICE_DELAY_MAX), "no target");
    }
}
