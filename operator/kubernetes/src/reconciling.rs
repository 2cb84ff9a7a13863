//! The condition `Reconciling`, which is present from a change of the specification until that is in effect.
//!
//! Helm 4 and Flux wait with kstatus, which reads only `observedGeneration`, `Ready` and this condition. `Ready` alone
//! would end the wait as an update begins, because the old pods still serve.

use tandem_api::condition::rfc3339;
use tandem_api::instances::Tls;
use tandem_api::sharded_cluster::ShardedClusterStatus;
use tandem_api::{Condition, ConditionStatus, FleetStatus};
use tandem_operator_core::system::clock::unix_ms;

use crate::watch::shards::ShardObject;

const KIND: &str = "Reconciling";
/// A condition that every plan of a resource with instances has, and no other status.
const PROGRESSING: &str = "Progressing";
/// The same for a `ShardedCluster`.
const BALANCED: &str = "Balanced";

/// Adds the condition to the status of a resource with instances. `unconfigured` returns an instance that lacks a live
/// setting.
pub(crate) fn report(
    previous: &FleetStatus,
    status: &mut FleetStatus,
    unconfigured: impl FnOnce(&FleetStatus) -> Option<String>,
) {
    let generation = status.observed_generation;
    if is_in_effect(&previous.conditions, PROGRESSING, generation) {
        return;
    }
    // The operator moves replicas for its own reasons.
    let rollout = status.condition(PROGRESSING);
    let rollout = rollout.filter(|it| it.status == ConditionStatus::True && it.reason != "Moving");
    let tls = status.condition(Tls::CONDITION);
    let tls = tls.filter(|it| [Tls::PREPARING, Tls::ROLLING_OUT].contains(&it.reason.as_str()));
    let (reason, message) = if let Some(cause) = rollout.or(tls) {
        (cause.reason.as_str(), cause.message.clone())
    } else if let Some(name) = unconfigured(status) {
        let message = format!("{name} has not applied all settings yet");
        ("Configuring", message)
    } else {
        return;
    };
    let condition = condition(reason, message, generation, &previous.conditions);
    status.conditions.push(condition);
}

/// Adds the condition to the status of a cluster. `behind` is a shard in which the template is not in effect.
pub(crate) fn report_cluster(
    previous: &ShardedClusterStatus,
    status: &mut ShardedClusterStatus,
    behind: Option<&str>,
) {
    let generation = status.observed_generation;
    if let Some(name) = behind
        && !is_in_effect(&previous.conditions, BALANCED, generation)
    {
        let message = format!("the specification is not in effect in {name} yet");
        let condition = condition("UpdatingShards", message, generation, &previous.conditions);
        status.conditions.push(condition);
    }
}

/// Whether the specification of a shard is in effect.
pub(crate) fn is_in_effect_in(shard: &ShardObject) -> bool {
    let generation = shard.metadata.generation.unwrap_or(1);
    let status = shard.status.as_ref();
    status.is_some_and(|it| is_in_effect(&it.conditions, PROGRESSING, generation))
}

/// Whether a plan for this generation, which the condition `planned` shows, has left nothing to do.
fn is_in_effect(conditions: &[Condition], planned: &str, generation: i64) -> bool {
    let is_planned = |it: &Condition| it.kind == planned && it.observed_generation == generation;
    conditions.iter().any(is_planned) && conditions.iter().all(|it| it.kind != KIND)
}

fn condition(reason: &str, message: String, generation: i64, previous: &[Condition]) -> Condition {
    let condition = Condition {
        kind: KIND.into(),
        status: ConditionStatus::True,
        reason: reason.into(),
        message,
        observed_generation: generation,
        last_transition_time: rfc3339(unix_ms()),
    };
    condition.keep_transition(previous)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(kind: &str, reason: &str, generation: i64) -> Vec<Condition> {
        vec![Condition {
            kind: kind.into(),
            status: ConditionStatus::of(reason != "UpToDate"),
            ..condition(reason, String::new(), generation, &[])
        }]
    }

    #[test]
    fn a_resource_is_reconciling_from_a_change_until_that_is_in_effect() {
        let mut previous = FleetStatus::default();
        for (generation, progress, unconfigured, expected) in [
            (1, "Starting", None, Some("Starting")),
            (1, "UpToDate", None, None),
            (1, "Starting", Some("dm-a-0"), None),
            (2, "Replacing", None, Some("Replacing")),
            (2, "WaitingForHealth", None, Some("WaitingForHealth")),
            (2, "UpToDate", Some("dm-a-0"), Some("Configuring")),
            (2, "Moving", None, None),
            (3, "UpToDate", Some("dm-a-0"), Some("Configuring")),
            (4, "UpToDate", None, None),
        ] {
            let mut status = FleetStatus {
                observed_generation: generation,
                conditions: planned(PROGRESSING, progress, generation),
                ..FleetStatus::default()
            };
            report(&previous, &mut status, |_| unconfigured.map(String::from));
            let reason = status.condition(KIND).map(|it| it.reason.as_str());
            assert_eq!(reason, expected, "{generation} {progress}");
            previous = status;
        }
    }

    #[test]
    fn a_cluster_is_reconciling_from_a_change_until_all_shards_have_it() {
        let mut previous = ShardedClusterStatus::default();
        for (generation, behind, expected) in [
            (1, Some("sc-0"), true),
            (1, Some("sc-1"), true),
            (1, None, false),
            (1, Some("sc-0"), false),
            (2, Some("sc-0"), true),
        ] {
            let mut status = ShardedClusterStatus {
                observed_generation: generation,
                conditions: planned(BALANCED, "Even", generation),
                ..ShardedClusterStatus::default()
            };
            report_cluster(&previous, &mut status, behind);
            let is_reconciling = status.conditions.iter().any(|it| it.kind == KIND);
            assert_eq!(is_reconciling, expected, "{generation} {behind:?}");
            previous = status;
        }
    }
}
