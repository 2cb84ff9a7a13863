//! Halts the operator's work on a resource while an instance runs a release before the previous one.
//!
//! Such an instance looks silent, and cannot be linked with a new one. So a failover or a rolling update would leave
//! its writes behind. Its voters keep electing, which is why this is not a pause.

use tandem_api::InstanceName;
use tandem_api::condition::{Condition, ConditionStatus, rfc3339};

use crate::observed::Observed;
use crate::outcome::{FleetPlan, Waiting};
use crate::reach::Reach;

const REASON: &str = "ServerTooOld";

/// Returns the instances whose running process is too old.
pub(super) fn instances(observed: &Observed) -> Vec<&str> {
    let all = observed.instances.iter();
    let old = all.filter(|(_, seen)| seen.is_too_old && !seen.is_gone());
    old.map(|(name, _)| InstanceName::as_str(name)).collect()
}

/// Turns the plan of a paused resource into one that only reports the `old` instances.
pub(super) fn halt(
    mut plan: FleetPlan,
    old: &[&str],
    previous: &[Condition],
    now_ms: u64,
) -> FleetPlan {
    let names = old.join(", ");
    let message = format!(
        "The release of {names} is older than 0.3.0, so the operator starts, promotes and repairs nothing. Go back to \
         the operator of 0.3.0, and upgrade the servers to that release first. Or accept an outage: set spec.image to \
         0.3.0 or later, and delete the pods of all these instances."
    );
    let conditions = std::mem::take(&mut plan.status.conditions).into_iter();
    let halted = conditions.map(|condition| {
        let status = match condition.kind.as_str() {
            "Ready" => ConditionStatus::False,
            "Writable" | "Paired" | "Connected" | "Redundant" | "Progressing"
            | "FailoverBlocked" => ConditionStatus::Unknown,
            _ => return condition,
        };
        let halted = Condition {
            status,
            reason: REASON.into(),
            message: message.clone(),
            last_transition_time: rfc3339(now_ms),
            ..condition
        };
        halted.keep_transition(previous)
    });
    plan.status.conditions = halted.collect();
    for member in &mut plan.status.members {
        if old.contains(&member.name.as_str()) {
            member.role = "unknown".into();
            member.reason = "runs a release before 0.3.0".into();
        }
    }
    let waiting = Waiting::new(
        format!("the upgrade of {names}"),
        "their release is too old",
    );
    plan.status.waits_for = vec![waiting.to_string()];
    plan.waits_for = vec![waiting];
    for group in &mut plan.groups {
        group.steps.clear();
    }
    // Another operator would do no better.
    plan.reach = Reach::Answered;
    plan.is_halted = true;
    plan
}
