//! Parts of a plan, as text.

use tandem_plan::Step;
use tandem_plan::fleet::FleetPlan;

pub(crate) fn steps(plan: &FleetPlan) -> Vec<String> {
    plan.steps().map(Step::to_string).collect()
}

/// Returns the state of the first group.
pub(crate) fn state(plan: &FleetPlan) -> String {
    plan.groups[0].state.to_string()
}

/// Returns the instance for which the first group makes a claim.
pub(crate) fn claimant(plan: &FleetPlan) -> Option<&str> {
    Some(plan.groups[0].claim.as_ref()?.claim.instance.as_str())
}

/// Returns the first target of a Service, or `""`.
pub(crate) fn target(plan: &FleetPlan, service: &str) -> String {
    let mut services = plan.services.iter();
    let found = services.find(|(name, _)| name.as_str() == service);
    let first = found.and_then(|(_, targets)| targets.first());
    first.map_or_else(String::new, ToString::to_string)
}

/// Returns the reason of a condition.
pub(crate) fn reason<'p>(plan: &'p FleetPlan, kind: &str) -> &'p str {
    &plan.status.condition(kind).expect("a condition").reason
}

/// Returns the message of a condition.
pub(crate) fn message<'p>(plan: &'p FleetPlan, kind: &str) -> &'p str {
    &plan.status.condition(kind).expect("a condition").message
}
