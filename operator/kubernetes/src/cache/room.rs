//! Whether a node would accept the pod of an instance, as far as that shows without the scheduler. Pure.

use k8s_openapi::api::core::v1::{Node, Taint, Toleration};
use tandem_api::instances::Scheduling;

use super::nodes::NodeView;

/// Whether a node is open to pods with these settings. Affinities are not considered.
pub(crate) fn accepts(node: &Node, scheduling: &Scheduling) -> bool {
    let (view, labels) = (NodeView::of(node), node.metadata.labels.as_ref());
    let is_selected =
        |(key, value): (&String, &String)| labels.and_then(|it| it.get(key)) == Some(value);
    let mut taints = node.spec.iter().flat_map(|it| &it.taints).flatten();
    let is_harmless = |taint: &Taint| {
        taint.effect == "PreferNoSchedule"
            || scheduling.tolerations.iter().any(|it| tolerates(it, taint))
    };
    view.reports
        && !view.cordoned
        && scheduling.node_selector.iter().all(is_selected)
        && taints.all(is_harmless)
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let fits =
        |own: Option<&str>, other: &str| own.is_none_or(|own| own.is_empty() || own == other);
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    fits(toleration.key.as_deref(), &taint.key)
        && fits(toleration.effect.as_deref(), &taint.effect)
        && (toleration.operator.as_deref() == Some("Exists")
            || text(&toleration.value) == text(&taint.value))
}
