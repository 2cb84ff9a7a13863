//! The state of nodes that affects planning. Pure.

use k8s_openapi::api::core::v1::Node;

/// The state of a node that affects planning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeView {
    /// Whether its kubelet reports.
    pub reports: bool,
    /// No new pods are placed there.
    pub cordoned: bool,
    /// A person said that it is off.
    pub out_of_service: bool,
}

impl NodeView {
    /// The view of a node.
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
        Self {
            reports,
            cordoned: spec.and_then(|spec| spec.unschedulable).unwrap_or(false),
            out_of_service: spec
                .and_then(|spec| spec.taints.as_ref())
                .is_some_and(|taints| {
                    taints
                        .iter()
                        .any(|taint| taint.key == super::names::OUT_OF_SERVICE)
                }),
        }
    }
}
