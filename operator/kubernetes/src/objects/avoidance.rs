//! The node affinity that keeps a successor away from the places that its group crowds.

use k8s_openapi::api::core::v1::{NodeSelectorRequirement, NodeSelectorTerm, Pod};
use tandem_plan::placement::Place;

use crate::names::ZONE;

/// Forbids a pod these places. A required pod anti-affinity would also keep the other instances from its node.
pub(crate) fn avoid(pod: &mut Pod, places: &[Place]) {
    if places.is_empty() {
        return;
    }
    let affinity = pod
        .spec
        .get_or_insert_default()
        .affinity
        .get_or_insert_default();
    let nodes = affinity.node_affinity.get_or_insert_default();
    let required = nodes
        .required_during_scheduling_ignored_during_execution
        .get_or_insert_default();
    let terms = &mut required.node_selector_terms;
    if terms.is_empty() {
        terms.push(NodeSelectorTerm::default());
    }
    for term in terms {
        for place in places {
            exclude(term, place);
        }
    }
}

fn exclude(term: &mut NodeSelectorTerm, place: &Place) {
    let rule = |key: &str, operator: &str, value: Option<&String>| NodeSelectorRequirement {
        key: key.into(),
        operator: operator.into(),
        values: value.map(|it| vec![it.clone()]),
    };
    match place {
        Place::Node(name) | Place::LostNode(name) | Place::LostWithWrites(name) => {
            let fields = term.match_fields.get_or_insert_default();
            fields.push(rule("metadata.name", "NotIn", Some(name)));
        }
        Place::Zone(name) => {
            // `NotIn` alone also matches a node without a zone.
            let labels = term.match_expressions.get_or_insert_default();
            labels.push(rule(ZONE, "Exists", None));
            labels.push(rule(ZONE, "NotIn", Some(name)));
        }
    }
}
