//! Turns conditions into `Unknown` if they are false only because the operator cannot reach working instances.

use tandem_api::InstanceName;
use tandem_api::condition::{Condition, ConditionStatus};

use super::status_input::StatusInput;
use crate::reach::{self, UNREACHABLE, is_out_of_reach};
use crate::state::State;

/// The reasons that the silence of an instance can cause.
const OF_SILENCE: [&str; 4] = ["Starting", "NoMaster", "PeerLinkDown", "ReplicasMissing"];

/// Replaces the conditions that the operator cannot judge.
pub(super) fn mark_unknown(input: &StatusInput<'_>, conditions: &mut [Condition]) {
    let Some(names) = only_out_of_reach(input) else {
        return;
    };
    for condition in conditions {
        if condition.status == ConditionStatus::False && OF_SILENCE.contains(&&*condition.reason) {
            condition.status = ConditionStatus::Unknown;
            condition.reason = UNREACHABLE.into();
            condition.message = reach::describe(&names, input.observed);
        }
    }
}

/// Returns the instances that are out of reach, unless there are none, or another instance is known to have a problem.
fn only_out_of_reach<'a>(input: &StatusInput<'a>) -> Option<Vec<&'a InstanceName>> {
    let observed = input.observed;
    let timing = &input.fleet.timing;
    let has_problem = input.groups.iter().any(|group| {
        matches!(group.decision.state, State::Opening { .. })
            || !group.decision.not_following.is_empty()
    });
    let all = input.groups.iter().flat_map(|group| &group.instances);
    let (unreachable, lost): (Vec<_>, Vec<_>) = all
        .filter(|name| observed.fresh_status(name, timing).is_none())
        .partition(|name| is_out_of_reach(name, observed, timing));
    let is_unknown = reach::is_blind(observed, timing) || (lost.is_empty() && !has_problem);
    (is_unknown && !unreachable.is_empty()).then_some(unreachable)
}
