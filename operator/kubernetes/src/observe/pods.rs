//! Converts the status of a pod and its node to observations for the planner. Pure.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use k8s_openapi::api::core::v1::{ContainerStatus, PersistentVolumeClaim, Pod};
use kube::ResourceExt as _;
use tandem_api::instances::bytes;
use tandem_api::labels;
use tandem_plan::{Address, Placement, Trouble};

use super::diagnosis::{condition, diagnose, ended, has_ended, has_lost_readiness, memory_limit};
use super::volumes::is_retired;
use crate::cache::nodes::NodeView;
use crate::names::{CONTAINER, PORT_REDIS, RESIZE_REFUSED, REVISION, REVISION_PARTS, ROLE_PRIMARY};

/// State of the container of a pod.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum RunState {
    /// The container has not started yet.
    Pending,
    Running,
    /// The container has exited, and the kubelet will restart it.
    Ended {
        how: String,
    },
    /// The node sends no heartbeats.
    Unknown,
}

/// The observed state of a pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodView {
    pub run_state: RunState,
    /// Identifies the current run of the container.
    pub start_id: u64,
    pub restarts: u32,
    /// Client address. The host is empty until one is assigned.
    pub address: Address,
    pub placement: Placement,
}

impl PodView {
    /// Marks a pod whose claim is superseded as outdated and unable to run, so that it is replaced at once.
    pub(crate) fn await_new_claim(&mut self) {
        let why = "its claim was never bound, and is being replaced".into();
        self.placement.trouble = Some(Trouble::Unschedulable { why });
        self.placement.outdated = Some("volume".into());
        self.placement.resizable = false;
    }
}

/// Observes a pod. `node` is `None` if nodes cannot be listed or the pod is not scheduled, and `Some(None)` if its node
/// does not exist. `volume` is the claim of its data.
pub fn observe_pod(
    pod: &Pod,
    node: Option<Option<NodeView>>,
    volume: Option<&PersistentVolumeClaim>,
    desired: &Revision,
) -> PodView {
    let status = pod.status.as_ref();
    let container = status
        .and_then(|status| status.container_statuses.as_ref())
        .and_then(|all| all.iter().find(|one| one.name == CONTAINER));
    let node_reports = node.is_none_or(|node| node.is_some_and(|node| node.reports));
    let run_state = if node_reports {
        run_state(pod, container)
    } else {
        RunState::Unknown
    };
    PodView {
        start_id: start_id(pod, container),
        restarts: container.map_or(0, |container| container.restart_count as u32),
        address: Address {
            host: status
                .and_then(|status| status.pod_ip.clone())
                .unwrap_or_default(),
            port: PORT_REDIS,
        },
        placement: Placement {
            trouble: diagnose(pod, container, volume),
            // The control plane marks the pods of a silent node as not ready, without a probe.
            is_failing: node_reports && has_lost_readiness(pod, container),
            // The kubelet does not restart a pod in a terminal phase.
            restarts_itself: container.is_some() && !has_ended(pod),
            ..placement(pod, node, volume, desired)
        },
        run_state,
    }
}

fn run_state(pod: &Pod, container: Option<&ContainerStatus>) -> RunState {
    if has_ended(pod) {
        let reason = pod.status.as_ref().and_then(|status| status.reason.clone());
        let how = reason.unwrap_or_else(|| "the pod ended".into());
        return RunState::Ended { how };
    }
    let Some(container) = container else {
        return RunState::Pending;
    };
    let state = container.state.as_ref();
    if state.is_some_and(|state| state.running.is_some()) {
        return RunState::Running;
    }
    let last = container.last_state.as_ref();
    match state.and_then(ended).or_else(|| last.and_then(ended)) {
        Some(how) => RunState::Ended { how },
        None => RunState::Pending,
    }
}

fn start_id(pod: &Pod, container: Option<&ContainerStatus>) -> u64 {
    let mut hasher = DefaultHasher::new();
    pod.metadata.uid.hash(&mut hasher);
    if let Some(container) = container {
        container.restart_count.hash(&mut hasher);
        let is_running = container
            .state
            .as_ref()
            .is_some_and(|state| state.running.is_some());
        if is_running {
            container.container_id.hash(&mut hasher);
        }
    }
    hasher.finish()
}

/// Hashes of the desired pod specification.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Revision {
    pub whole: String,
    pub parts: serde_json::Map<String, serde_json::Value>,
    /// The image of a new pod: the specified one, or else the operator's default.
    pub image: String,
    /// The desired memory limit.
    pub memory_limit: Option<String>,
}

impl Revision {
    /// Whether the resources of a pod may be changed in place. A lower memory limit could kill the server.
    fn may_resize(&self, pod: &Pod) -> bool {
        let refused = pod
            .metadata
            .annotations
            .as_ref()
            .and_then(|all| all.get(RESIZE_REFUSED));
        let limit = |quantity: Option<&str>| quantity.map_or(Some(f64::INFINITY), bytes);
        let limits = limit(memory_limit(pod).as_deref()).zip(limit(self.memory_limit.as_deref()));
        refused != Some(&self.whole) && limits.is_some_and(|(old, new)| old <= new)
    }

    /// Whether the specification is valid, and a pod is up to date.
    pub(crate) fn describes(&self, pod: &Pod) -> bool {
        !self.whole.is_empty() && self.differs(pod).is_none()
    }

    /// Returns the annotations that record this revision, unless a pod has them. A pod that was kept for its image
    /// needs them, or the next default image would make it outdated.
    pub(crate) fn missing_annotations(&self, pod: &Pod) -> BTreeMap<String, String> {
        let annotations = pod.metadata.annotations.as_ref();
        if annotations.and_then(|all| all.get(REVISION)) == Some(&self.whole) {
            return BTreeMap::new();
        }
        let parts = serde_json::Value::Object(self.parts.clone());
        BTreeMap::from([
            (REVISION.into(), self.whole.clone()),
            (REVISION_PARTS.into(), parts.to_string()),
        ])
    }

    /// Returns the outdated parts of a pod, if any. Whether its image was named or the default makes no difference.
    fn differs(&self, pod: &Pod) -> Option<String> {
        let annotations = pod.metadata.annotations.as_ref();
        let found = |key: &str| annotations.and_then(|all| all.get(key));
        if self.whole.is_empty() || found(REVISION) == Some(&self.whole) {
            return None;
        }
        let old: serde_json::Map<String, serde_json::Value> = found(REVISION_PARTS)
            .and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default();
        let mut names: Vec<&str> = self
            .parts
            .keys()
            .chain(old.keys())
            .filter(|part| self.parts.get(*part) != old.get(*part))
            .map(String::as_str)
            .collect();
        names.sort_unstable();
        names.dedup();
        if names.is_empty() {
            return Some("its shape".into());
        }
        let server = pod.spec.as_ref().and_then(|spec| spec.containers.first());
        if server.and_then(|it| it.image.as_ref()) == Some(&self.image) {
            names.retain(|part| *part != "image");
        }
        (!names.is_empty()).then(|| names.join(", "))
    }
}

#[expect(
    clippy::option_option,
    reason = "a node can be unknown, missing or present"
)]
fn placement(
    pod: &Pod,
    node: Option<Option<NodeView>>,
    volume: Option<&PersistentVolumeClaim>,
    desired: &Revision,
) -> Placement {
    let name = pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
    let node_name = name.as_deref().unwrap_or("its node");
    let leaving = match node.flatten() {
        Some(node) if node.out_of_service => Some(format!("node {node_name} is out of service")),
        Some(node) if node.cordoned => Some(format!("node {node_name} is cordoned")),
        _ => disruption(pod),
    };
    let volume_deleted = volume.is_some_and(|claim| claim.metadata.deletion_timestamp.is_some());
    // Kubernetes does not keep the claim of a pod that has no node.
    let lacks_volume = volume.is_none() && name.is_none();
    let outdated = (volume_deleted || lacks_volume || volume.is_some_and(is_retired))
        .then(|| "volume".into())
        .or_else(|| desired.differs(pod));
    let pending = condition(pod, "PodResizePending").filter(|(is_true, _)| *is_true);
    let role = pod.labels().get(labels::ROLE);
    Placement {
        has_primary_label: role.is_some_and(|it| it == ROLE_PRIMARY),
        leaving,
        volume_deleted,
        terminating: pod.metadata.deletion_timestamp.is_some(),
        resizable: outdated.as_deref() == Some("resources") && desired.may_resize(pod),
        outdated: outdated.or(pending.map(|_| "resources, for which its node has no room".into())),
        ready: condition(pod, "Ready").map(|(is_true, _)| is_true),
        node: name,
        ..Placement::default()
    }
}

/// Returns why the control plane is about to terminate the pod, if it is.
fn disruption(pod: &Pod) -> Option<String> {
    match condition(pod, "DisruptionTarget")? {
        (true, message) => Some(message),
        (false, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cache::slim::Cached as _;
    use crate::decode::from_json;

    fn pod(value: &serde_json::Value) -> Pod {
        let mut pod: Pod = from_json(value).unwrap();
        pod.slim();
        pod
    }

    fn running() -> Pod {
        pod(&json!({
            "metadata": {"name": "dm-a-0", "uid": "u"},
            "spec": {"nodeName": "n1", "containers": []},
            "status": {"phase": "Running", "podIP": "10.0.0.1", "containerStatuses": [{
                "name": "tandem", "image": "i", "imageID": "", "ready": true, "restartCount": 0,
                "containerID": "c1", "state": {"running": {}}}]}}))
    }

    const HEALTHY: NodeView = NodeView {
        reports: true,
        cordoned: false,
        out_of_service: false,
    };

    #[test]
    fn a_restart_of_the_container_changes_the_start_id() {
        let before = observe_pod(&running(), Some(Some(HEALTHY)), None, &Revision::default());
        assert_eq!(before.run_state, RunState::Running);
        assert_eq!(before.address.to_string(), "10.0.0.1:6379");
        let mut after = running();
        let status = after
            .status
            .as_mut()
            .unwrap()
            .container_statuses
            .as_mut()
            .unwrap();
        status[0].container_id = Some("c2".into());
        status[0].restart_count = 1;
        assert_ne!(
            observe_pod(&after, Some(Some(HEALTHY)), None, &Revision::default()).start_id,
            before.start_id
        );
    }

    #[test]
    fn an_exit_is_reported_with_its_cause() {
        let mut ended = running();
        let status = ended
            .status
            .as_mut()
            .unwrap()
            .container_statuses
            .as_mut()
            .unwrap();
        status[0].state =
            from_json(&json!({"terminated": {"exitCode": 137, "reason": "OOMKilled"}})).unwrap();
        let seen = observe_pod(&ended, Some(Some(HEALTHY)), None, &Revision::default());
        assert_eq!(
            seen.run_state,
            RunState::Ended {
                how: "killed at its memory limit, signal 9".into()
            }
        );
    }

    #[test]
    fn the_state_of_a_pod_on_an_unreachable_node_is_unknown() {
        let lost = NodeView {
            reports: false,
            ..HEALTHY
        };
        let pod = running();
        assert_eq!(
            observe_pod(&pod, Some(Some(lost)), None, &Revision::default()).run_state,
            RunState::Unknown
        );
        assert_eq!(
            observe_pod(&pod, Some(None), None, &Revision::default()).run_state,
            RunState::Unknown
        );
        assert_eq!(
            observe_pod(&pod, None, None, &Revision::default()).run_state,
            RunState::Running,
            "nodes cannot be listed"
        );
    }

    #[test]
    fn only_a_pod_that_was_ready_in_this_run_is_failing() {
        let is_failing = |unready_since: &str, reports: bool| {
            let mut value = json!(running());
            let status = &mut value["status"];
            status["containerStatuses"][0]["state"]["running"]["startedAt"] =
                json!("2026-01-01T10:00:00Z");
            status["conditions"] =
                json!([{"type": "Ready", "status": "False", "lastTransitionTime": unready_since}]);
            let node = Some(Some(NodeView { reports, ..HEALTHY }));
            let seen = observe_pod(&pod(&value), node, None, &Revision::default());
            seen.placement.is_failing
        };
        assert!(is_failing("2026-01-01T10:00:20Z", true));
        assert!(!is_failing("2026-01-01T10:00:20Z", false));
        assert!(!is_failing("2026-01-01T10:00:01Z", true));
        assert!(!is_failing("2026-01-01T09:59:58Z", true));
    }

    #[test]
    fn a_cordon_is_not_a_deletion() {
        let cordoned = NodeView {
            cordoned: true,
            ..HEALTHY
        };
        let placement =
            observe_pod(&running(), Some(Some(cordoned)), None, &Revision::default()).placement;
        assert_eq!(placement.leaving.as_deref(), Some("node n1 is cordoned"));
        assert!(!placement.terminating);
    }

    #[test]
    fn the_outdated_parts_of_a_pod_are_named() {
        let mut pod = running();
        pod.metadata.annotations = Some(
            [
                (REVISION.to_string(), "old".to_string()),
                (
                    REVISION_PARTS.to_string(),
                    r#"{"image":"1","config":"2"}"#.to_string(),
                ),
            ]
            .into(),
        );
        let parts = json!({"image": "1", "config": "3"});
        let desired = Revision {
            image: "i".into(),
            memory_limit: None,
            whole: "new".into(),
            parts: parts.as_object().unwrap().clone(),
        };
        let placement = observe_pod(&pod, None, None, &desired).placement;
        assert_eq!(placement.outdated.as_deref(), Some("config"));
        let same = Revision {
            whole: "old".into(),
            ..Revision::default()
        };
        assert_eq!(
            observe_pod(&pod, None, None, &same).placement.outdated,
            None
        );
    }
}
