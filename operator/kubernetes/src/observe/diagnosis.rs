//! Diagnoses a pod that does not run from its status. Pure.

use k8s_openapi::api::core::v1::{ContainerState, ContainerStatus, PersistentVolumeClaim, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use tandem_plan::Trouble;

/// Termination reason of a container that exceeded its memory limit.
const OUT_OF_MEMORY: &str = "OOMKilled";
/// Annotation of a volume claim: the node on which its volume was provisioned.
pub(crate) const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// Reasons of the scheduler for a volume that is on another node, by older and newer releases of Kubernetes.
const ELSEWHERE: [&str; 2] = ["volume node affinity", "PersistentVolume's node affinity"];

/// Minimum time between the start of a container and a loss of readiness in that run: one probe passes, and three fail.
const READINESS_LOSS_MIN: SignedDuration = SignedDuration::from_secs(5);

/// Whether the running container has been ready, and now fails the kubelet's probe. Both times are from the node's clock.
pub(crate) fn has_lost_readiness(pod: &Pod, container: Option<&ContainerStatus>) -> bool {
    let ready_for = || {
        let started = container?
            .state
            .as_ref()?
            .running
            .as_ref()?
            .started_at
            .as_ref()?;
        let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
        let unready = conditions.find(|it| it.type_ == "Ready" && it.status == "False")?;
        Some(
            unready
                .last_transition_time
                .as_ref()?
                .0
                .duration_since(started.0),
        )
    };
    ready_for().is_some_and(|time| time >= READINESS_LOSS_MIN)
}

/// Whether the pod is in a terminal phase, so that the kubelet does not restart its container.
pub(crate) fn has_ended(pod: &Pod) -> bool {
    let status = pod.status.as_ref();
    let phase = status.and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Failed" | "Succeeded"))
}

/// Describes the exit of a container, if it has exited.
pub(crate) fn ended(state: &ContainerState) -> Option<String> {
    let end = state.terminated.as_ref()?;
    let by = match (end.signal, end.exit_code) {
        (Some(signal), _) if signal != 0 => format!("signal {signal}"),
        (_, code) if code > 128 => format!("signal {}", code - 128),
        (_, code) => format!("exit code {code}"),
    };
    match end.reason.as_deref() {
        Some(OUT_OF_MEMORY) => Some(format!("killed at its memory limit, {by}")),
        _ => Some(by),
    }
}

/// Returns the last line of the log of a container that has exited, and how it did.
pub(crate) fn last_error(state: &ContainerState) -> Option<String> {
    let how = ended(state)?;
    // The message is the end of the log.
    let log = state.terminated.as_ref()?.message.as_deref();
    let line = log.and_then(|log| log.trim().lines().last());
    Some(line.map_or(how.clone(), |line| format!("{line} ({how})")))
}

/// Returns whether a condition of a pod is true, and its message.
pub(crate) fn condition(pod: &Pod, kind: &str) -> Option<(bool, String)> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let found = conditions
        .iter()
        .find(|condition| condition.type_ == kind)?;
    Some((
        found.status == "True",
        found.message.clone().unwrap_or_default(),
    ))
}

/// Returns the persistent problem that keeps a pod from running.
pub(crate) fn diagnose(
    pod: &Pod,
    container: Option<&ContainerStatus>,
    volume: Option<&PersistentVolumeClaim>,
) -> Option<Trouble> {
    if let Some((false, message)) = condition(pod, "PodScheduled") {
        let why = unschedulable(&message, volume);
        return Some(Trouble::Unschedulable { why });
    }
    let container = container?;
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    let message = waiting.message.clone().unwrap_or_default();
    let times = container.restart_count.unsigned_abs();
    match waiting.reason.as_deref()? {
        "ContainerCreating" | "PodInitializing" => None,
        "ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull" => {
            let is_denied = ["unauthorized", "denied", "forbidden"]
                .iter()
                .any(|word| message.to_lowercase().contains(word));
            let image = container.image.clone();
            Some(Trouble::Image { image, is_denied })
        }
        "CrashLoopBackOff" => {
            let last = container.last_state.as_ref()?;
            let end = last.terminated.as_ref();
            if end.and_then(|end| end.reason.as_deref()) == Some(OUT_OF_MEMORY) {
                let limit = memory_limit(pod);
                return Some(Trouble::OutOfMemory { times, limit });
            }
            let how = ended(last).unwrap_or_default();
            Some(Trouble::CrashLoop { times, how })
        }
        reason => Some(Trouble::Other {
            reason: reason.into(),
            message,
        }),
    }
}

/// Returns since when a pod cannot be scheduled because of the place of its volume.
pub(crate) fn stranded_since(pod: &Pod) -> Option<Timestamp> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    let found = conditions.find(|it| it.type_ == "PodScheduled" && it.status == "False")?;
    let is_stranded = ELSEWHERE
        .iter()
        .any(|words| found.message.iter().any(|it| it.contains(words)));
    Some(
        found
            .last_transition_time
            .as_ref()
            .filter(|_| is_stranded)?
            .0,
    )
}

/// Explains why a pod cannot be scheduled.
fn unschedulable(message: &str, volume: Option<&PersistentVolumeClaim>) -> String {
    let name = volume.and_then(|volume| volume.metadata.name.as_deref());
    let annotations = volume.and_then(|volume| volume.metadata.annotations.as_ref());
    let node = annotations.and_then(|all| all.get(SELECTED_NODE));
    let is_bound_elsewhere = ELSEWHERE.iter().any(|words| message.contains(words));
    if is_bound_elsewhere {
        return match node {
            Some(node) => format!("its volume is bound to {node}"),
            None => "its volume is bound to a node that cannot take it".into(),
        };
    }
    if message.contains("unbound") {
        let name = name.unwrap_or("its volume");
        return format!(
            "{name} is not bound to a volume; check spec.storage.className, and delete the claim if it keeps \
             another class and has never held data"
        );
    }
    // Drop the scheduler's preemption details.
    let (reason, _) = message.split_once(". ").unwrap_or((message, ""));
    reason.trim_end_matches('.').into()
}

pub(crate) fn memory_limit(pod: &Pod) -> Option<String> {
    let containers = &pod.spec.as_ref()?.containers;
    let limits = containers.first()?.resources.as_ref()?.limits.as_ref()?;
    limits.get("memory").map(|limit| limit.0.clone())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cache::slim::Cached as _;
    use crate::decode::from_json;

    /// Diagnoses a pod from the waiting state and the last termination of its container.
    fn trouble_of(waiting: &serde_json::Value, last: &serde_json::Value) -> String {
        let mut pod = json!({"spec": {"containers": [
            {"name": "tandem", "resources": {"limits": {"memory": "160Mi"}}}]}});
        let container = json!({
            "name": "tandem", "image": "i", "imageID": "", "ready": false, "restartCount": 5,
            "state": {"waiting": waiting}, "lastState": {"terminated": last}});
        pod["status"] = json!({"containerStatuses": [container]});
        let mut pod: Pod = from_json(&pod).unwrap();
        pod.slim();
        let containers = pod.status.clone().unwrap().container_statuses.unwrap();
        let trouble = diagnose(&pod, containers.first(), None);
        trouble.map_or_else(String::new, |trouble| trouble.of(&["dm-a-0"]))
    }

    #[test]
    fn a_waiting_container_is_diagnosed_with_its_cause() {
        let looping = json!({"reason": "CrashLoopBackOff", "message": "back-off 5m0s restarting"});
        let oom = json!({"exitCode": 137, "reason": "OOMKilled"});
        let failed = json!({"exitCode": 1, "reason": "Error"});
        let denied = "failed to authorize: 401 Unauthorized";
        for (waiting, last, expected) in [
            (json!({"reason": "ContainerCreating"}), &failed, ""),
            (
                json!({"reason": "ImagePullBackOff"}),
                &failed,
                "image i cannot be pulled (dm-a-0)",
            ),
            (
                json!({"reason": "ErrImagePull", "message": denied}),
                &failed,
                "image i cannot be pulled: the registry denies access (dm-a-0)",
            ),
            (
                looping.clone(),
                &oom,
                "dm-a-0 was killed at its memory limit of 160Mi (5 restarts so far)",
            ),
            (
                looping,
                &failed,
                "dm-a-0 ends soon after each start: exit code 1 (5 restarts so far)",
            ),
            (
                json!({"reason": "CreateContainerConfigError", "message": "secret \"x\" not found"}),
                &failed,
                "dm-a-0 does not start: CreateContainerConfigError: secret \"x\" not found",
            ),
        ] {
            assert_eq!(trouble_of(&waiting, last), expected);
        }
    }

    #[test]
    fn an_unschedulable_pod_is_diagnosed_with_its_cause() {
        let why = |message: &str, volume: Option<&PersistentVolumeClaim>| {
            let refusal = json!({"type": "PodScheduled", "status": "False", "message": message});
            let pod = json!({"status": {"conditions": [refusal]}});
            let pod = from_json(&pod).unwrap();
            diagnose(&pod, None, volume).unwrap().to_string()
        };
        let volume: PersistentVolumeClaim = from_json(&json!({"metadata": {
            "name": "data-dm-a-0", "annotations": {SELECTED_NODE: "node1"}}}))
        .unwrap();
        let taints = "0/3 nodes are available: 3 node(s) had untolerated taint {gpu: true}. preemption: 0/3 \
                      nodes are available: 3 Preemption is not helpful for scheduling.";
        assert_eq!(
            why(taints, Some(&volume)),
            "cannot be scheduled: 0/3 nodes are available: 3 node(s) had untolerated taint {gpu: true}"
        );
        for words in [
            "had volume node affinity conflict.",
            "didn't match PersistentVolume's node affinity. no new claims to deallocate, preemption: 0/3 nodes \
             are available: 3 Preemption is not helpful for scheduling.",
        ] {
            let elsewhere =
                format!("0/3 nodes are available: 1 node(s) were unschedulable, 2 node(s) {words}");
            assert_eq!(
                why(&elsewhere, Some(&volume)),
                "cannot be scheduled: its volume is bound to node1"
            );
        }
        let unbound = "0/3 nodes are available: pod has unbound immediate PersistentVolumeClaims.";
        assert_eq!(
            why(unbound, Some(&volume)),
            "cannot be scheduled: data-dm-a-0 is not bound to a volume; check spec.storage.className, and delete the \
             claim if it keeps another class and has never held data"
        );
    }
}
