//! Describes the mode of a resource, and what a failover could lose, for the status table and the live page.

use tandem_api::FleetStatus;
use tandem_api::instances::SyncMode;

const QUORUM: &str = "Quorum mode: a failover loses no acknowledged write.";
const ASYNC: &str = "Async mode: a failover can lose the last acknowledged writes.";
const ALONE: &str = "Async mode, one instance: there is no failover, and no second copy.";
const WEAKENED: &str = "Redundancy is reduced, so a failure may stop writes.";
const MASTERS: &str = "The masters exchange writes asynchronously.";
const CLUSTERS: &str = "Other clusters receive writes asynchronously.";

/// Describes the mode in effect, which is Async until a requested quorum has formed. Returns `None` if the status
/// names no mode.
pub(crate) fn describe_mode(status: &FleetStatus) -> Option<String> {
    let mut sentences = match status.sync_mode? {
        SyncMode::Quorum if status.holds("Redundant") => vec![QUORUM],
        SyncMode::Quorum => vec![QUORUM, WEAKENED],
        SyncMode::Async if status.members.len() == 1 => vec![ALONE],
        SyncMode::Async => vec![ASYNC],
    };
    if status.groups.len() > 1 {
        sentences.push(MASTERS);
    }
    if status.duplication.is_some() {
        sentences.push(CLUSTERS);
    }
    Some(sentences.join(" "))
}

#[cfg(test)]
mod tests {
    use tandem_api::instances::{GatewayStatus, GroupStatus, MemberStatus};
    use tandem_api::{Condition, ConditionStatus};

    use super::*;
    use crate::view::render;

    fn healthy(mode: SyncMode, groups: usize, instances: usize) -> FleetStatus {
        let redundant = Condition {
            kind: "Redundant".into(),
            status: ConditionStatus::True,
            reason: "ReplicasStream".into(),
            message: String::new(),
            observed_generation: 1,
            last_transition_time: String::new(),
        };
        FleetStatus {
            sync_mode: Some(mode),
            conditions: vec![redundant],
            groups: vec![GroupStatus::default(); groups],
            members: vec![MemberStatus::default(); instances],
            ..FleetStatus::default()
        }
    }

    #[test]
    fn the_table_says_what_a_failover_could_lose() {
        let mut degraded = healthy(SyncMode::Quorum, 1, 3);
        degraded.conditions[0].status = ConditionStatus::False;
        let mut duplicated = healthy(SyncMode::Quorum, 1, 3);
        duplicated.duplication = Some(GatewayStatus::default());
        for (status, sentences) in [
            (healthy(SyncMode::Quorum, 1, 3), vec![QUORUM]),
            (degraded, vec![QUORUM, WEAKENED]),
            (duplicated, vec![QUORUM, CLUSTERS]),
            (healthy(SyncMode::Quorum, 2, 6), vec![QUORUM, MASTERS]),
            (healthy(SyncMode::Async, 1, 3), vec![ASYNC]),
            (healthy(SyncMode::Async, 1, 1), vec![ALONE]),
            (healthy(SyncMode::Async, 2, 2), vec![ASYNC, MASTERS]),
        ] {
            let table = render(&status);
            let expected = sentences.join(" ");
            assert!(table.lines().any(|line| line == expected), "{table}");
        }
    }

    #[test]
    fn a_status_without_a_mode_promises_nothing() {
        assert_eq!(describe_mode(&FleetStatus::default()), None);
    }
}
