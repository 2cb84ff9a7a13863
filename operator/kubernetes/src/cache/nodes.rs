//! The state of nodes that affects planning. Pure.

use k8s_openapi::api::core::v1::Node;

/// Taints with which the Cluster Autoscaler and Karpenter begin a drain. They do not cordon the node.
const DRAIN_TAINTS: [&str; 2] = ["ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeView {
    /// Whether the kubelet sends heartbeats.
    pub reports: bool,
    /// Whether the node is cordoned or being drained.
    pub cordoned: bool,
    /// Whether an administrator has declared the node shut down.
    pub out_of_service: bool,
}

impl NodeView {
    /// Extracts the state from a node.
    pub fn of(node: &Node) -> Self {
        let spec = node.spec.as_ref();
        let conditions = node
            .status
            .as_ref()
            .and_then(|status| status.conditions.as_ref());
        let reports = conditions.is_some_and(|conditions| {
            conditions
                .iter()
                .any(|condition| condition.type_ == "Ready" && condition.status != "Unknown")
        });
        let has_taint = |key: &str| {
            let taints = spec.and_then(|spec| spec.taints.as_ref());
            taints.is_some_and(|taints| taints.iter().any(|taint| taint.key == key))
        };
        Self {
            reports,
            cordoned: spec.and_then(|spec| spec.unschedulable).unwrap_or(false)
                || DRAIN_TAINTS.into_iter().any(has_taint),
            out_of_service: has_taint(crate::names::OUT_OF_SERVICE),
        }
    }
}
