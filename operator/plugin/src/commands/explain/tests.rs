//! Output of `explain` after a failover and for a blocked one.

use tandem_api::condition::{Condition, ConditionStatus};
use tandem_api::instances::{FleetStatus, GroupStatus, LinkSummary};
use tandem_api::{GroupName, InstanceName};
use tandem_plan::detection::{Cause, Testimony, Witness};
use tandem_plan::election::Candidate;
use tandem_plan::failover_start::{FailoverKind, FailoverStart, Loss};
use tandem_plan::report::Phase;
use tandem_proto::Epoch;

use super::*;
use crate::cluster::snapshot::ClaimSnapshot;

fn instance(name: &str) -> InstanceName {
    InstanceName::parse(name).unwrap()
}

fn member(name: &str, role: &str, lag_records: u64) -> MemberStatus {
    let is_writer = role == "double_master";
    MemberStatus {
        name: name.into(),
        slot: "a".into(),
        role: role.into(),
        writable: is_writer,
        eligible: true,
        lag_records,
        ..MemberStatus::default()
    }
}

fn snapshot() -> Snapshot {
    let mut replica = member("demo-a-0", "replica", 4);
    let mut other = member("demo-b-0", "waiting", 0);
    (other.slot, other.eligible) = ("b".into(), false);
    replica.links = vec![LinkSummary {
        kind: "replica".into(),
        source: "demo-a-1".into(),
        state: "streaming".into(),
        ..LinkSummary::default()
    }];
    Snapshot {
        name: "demo".into(),
        namespace: "prod".into(),
        generation: 2,
        replicas_per_master: Some(1),
        status: FleetStatus {
            observed_generation: 2,
            conditions: vec![Condition {
                kind: "Ready".into(),
                status: ConditionStatus::False,
                reason: "PeerLinkDown".into(),
                message: "group a does not stream from its peer".into(),
                observed_generation: 2,
                last_transition_time: "2026-11-21T11:00:00.000Z".into(),
            }],
            members: vec![member("demo-a-1", "double_master", 0), replica, other],
            waits_for: vec!["demo-b-0 (just started)".into()],
            ..FleetStatus::default()
        },
        claims: vec![ClaimSnapshot {
            slot: "a".into(),
            instance: "demo-a-1".into(),
            epoch: Epoch(3),
        }],
        ..Snapshot::default()
    }
}

fn report() -> FailoverReport {
    let start = FailoverStart {
        group: GroupName::a(),
        kind: FailoverKind::Failover,
        cause: Some(Cause::Hung { silent_ms: 812 }),
        witnesses: vec![Witness {
            observer: "demo-a-1".into(),
            testimony: Testimony::Dead { silent_ms: 790 },
        }],
        candidates: vec![
            Candidate {
                instance: instance("demo-a-1"),
                own_records: 120,
                total_records: 200,
                refused: String::new(),
            },
            Candidate {
                instance: instance("demo-a-2"),
                own_records: 90,
                total_records: 170,
                refused: "holds 30 records of the group less".into(),
            },
        ],
        old: Some(instance("demo-a-0")),
        old_instance_id: None,
        outage_ms: None,
        old_epoch: Epoch(2),
        new: instance("demo-a-1"),
        epoch: Epoch(3),
        lost_ms_ago: 812,
        loss: Loss::default(),
    };
    let mut report = FailoverReport::open(start, true, 1_795_261_439_123);
    report.mark(Phase::Promoted, 1_795_261_439_200);
    report
}

#[test]
fn a_slot_shows_its_primary_and_the_likely_successor() {
    let text = render(&snapshot());
    for expected in [
        "GROUP a  primary demo-a-1, epoch 3",
        "demo-a-1             double_master writes",
        "can be promoted, 4 records behind; replica link from demo-a-1 streaming",
        "if the primary failed now: demo-a-0 would be promoted, 4 records behind",
        "GROUP b  no primary yet",
        "no replica could be promoted; -rw would route to another group",
        "demo-b-0 (just started)",
        "group a does not stream from its peer",
        "LAST FAILOVER  none",
    ] {
        assert!(text.contains(expected), "`{expected}` is not in\n{text}");
    }
}

#[test]
fn a_quorum_has_a_successor_only_if_a_majority_would_be_left() {
    let mut snapshot = snapshot();
    snapshot.status.sync_mode = Some(SyncMode::Quorum);
    assert!(render(&snapshot).contains("no majority would be left"));
    let third = member("demo-a-2", "replica", 9);
    snapshot.status.members.push(third);
    assert!(render(&snapshot).contains("demo-a-0 would be promoted"));
}

#[test]
fn a_pause_is_named_as_what_it_waits_for() {
    let mut snapshot = snapshot();
    snapshot.pause = true;
    assert!(render(&snapshot).contains("spec.pause to be removed"));
}

#[test]
fn a_failover_shows_witnesses_candidates_and_phases() {
    let mut snapshot = snapshot();
    snapshot.last_failover_report = Some(report());
    snapshot.events = vec![EventSnapshot {
        at: "2026-11-21T11:43:59.200Z".into(),
        severity: "Warning".into(),
        reason: "FailoverStarted".into(),
        message: "group a: demo-a-0 -> demo-a-1".into(),
    }];
    let text = render(&snapshot);
    for expected in [
        "demo-a-1 replaces demo-a-0 as the primary of group a, epoch 3. Cause: no answer for 812 ms.",
        "demo-a-1: no contact for 790 ms",
        "120 records of its group, 200 in all: chosen",
        "90 records of its group, 170 in all: holds 30 records of the group less",
        "promoted           889",
        "recovery is still in progress",
        "Warning FailoverStarted    group a: demo-a-0 -> demo-a-1",
    ] {
        assert!(text.contains(expected), "`{expected}` is not in\n{text}");
    }
}

#[test]
fn a_failure_is_shown_beside_a_later_switchover() {
    let (mut snapshot, mut switchover, mut failure) = (snapshot(), report(), report());
    switchover.start.kind = FailoverKind::Switchover;
    failure.mark(Phase::RwSwitched, failure.lost_at_ms + 850);
    snapshot.last_failover_report = Some(switchover);
    snapshot.earlier_failure_report = Some(failure);
    let text = render(&snapshot);
    let (latest, earlier) = text.split_once("LAST FAILURE").unwrap();
    assert!(latest.contains("Switchover of group a"), "{text}");
    let measured = "The operator switched -rw after 850 ms; clients need more time to reconnect.";
    assert!(earlier.contains(measured), "{text}");
}

#[test]
fn only_the_latest_events_are_shown() {
    let mut snapshot = snapshot();
    snapshot.events = (0..40)
        .map(|n| EventSnapshot {
            at: "2026-11-21T11:43:59.200Z".into(),
            severity: "Normal".into(),
            reason: "SlotSwitched".into(),
            message: format!("number {n}."),
        })
        .collect();
    let text = render(&snapshot);
    assert!(
        text.contains("number 39.") && text.contains("number 25."),
        "{text}"
    );
    assert!(!text.contains("number 24."), "{text}");
}

#[test]
fn the_work_on_a_member_is_named_as_in_pika() {
    for (state, word) in [
        ("Joining", "`copy`"),
        ("Syncing", "`slaveof`"),
        ("Active", "`transfer`"),
    ] {
        let mut snapshot = snapshot();
        let group = |name: &str| GroupStatus {
            name: name.into(),
            state: state.into(),
            ..GroupStatus::default()
        };
        snapshot.status.groups = vec![group("a"), group("hub")];
        snapshot.status.last_failover = Some(report().summary(""));
        let text = render(&snapshot);
        assert!(text.contains(word), "{text}");
    }
}

#[test]
fn the_events_of_a_failover_do_not_repeat_its_headline() {
    let mut snapshot = snapshot();
    let headline = report().headline();
    snapshot.last_failover_report = Some(report());
    snapshot.events =
        Vec::from(
            ["FailoverServed", "FailoverRestored"].map(|reason| EventSnapshot {
                at: "2026-11-21T11:00:00.000Z".into(),
                severity: "Normal".into(),
                reason: reason.into(),
                message: headline.clone(),
            }),
        );
    let text = render(&snapshot);
    assert_eq!(text.matches(&headline).count(), 1, "{text}");
    assert!(text.contains("FailoverRestored"), "{text}");
}

#[test]
fn a_stored_report_gives_the_switch_of_rw_under_either_name() {
    let mut stored = serde_json::json!(report());
    assert_eq!(stored.get("rwOutageMs"), None);
    let fields = stored.as_object_mut().unwrap();
    fields.remove("rwSwitchMs").unwrap();
    for names in [
        &["rwOutageMs"][..],
        &["rwOutageMs", "rwSwitchMs"],
        &["rwSwitchMs"],
    ] {
        let mut stored = stored.clone();
        for name in names {
            stored[name] = 70.into();
        }
        let read: FailoverReport = serde_json::from_value(stored).unwrap();
        let expected = FailoverReport {
            rw_switch_ms: Some(70),
            ..report()
        };
        assert_eq!(read, expected, "{names:?}");
    }
}
