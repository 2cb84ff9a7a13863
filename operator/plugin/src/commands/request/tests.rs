//! Validation and progress of requests.

use tandem_api::ConditionStatus;
use tandem_api::condition::Condition;
use tandem_api::instances::{MemberStatus, ServiceStatus};
use tandem_operator_core::resource::kinds;

use super::*;
use crate::cluster::snapshot::ClaimSnapshot;

fn switchover(to: Option<&str>) -> Action {
    Action::Switchover(GroupName::a(), to.map(String::from))
}

fn member(name: &str, slot: &str, writable: bool) -> MemberStatus {
    MemberStatus {
        name: name.into(),
        slot: slot.into(),
        writable,
        ..MemberStatus::default()
    }
}

fn object() -> Resource {
    let kind = kinds::resources().next().unwrap();
    let mut object = Resource::new("demo", &kind, Specification::default());
    object.status = Some(FleetStatus {
        members: vec![
            member("demo-a-0", "a", true),
            member("demo-a-1", "a", false),
            member("demo-b-0", "b", true),
        ],
        ..FleetStatus::default()
    });
    object
}

fn refusal(action: &Action, object: &Resource) -> String {
    match check(action, object) {
        Err(error) => format!("{error}; {}", error.remedy().unwrap_or_default()),
        Ok(()) => "taken".into(),
    }
}

#[test]
fn a_request_is_the_annotation_that_the_operator_reads() {
    assert_eq!(switchover(None).annotation(), "tandem.dev/switchover");
    assert_eq!(switchover(None).request().text, "a");
    assert_eq!(switchover(Some("demo-a-1")).request().text, "a=demo-a-1");
    let resync = Action::Resync("demo-b-0".into());
    assert_eq!(resync.annotation(), "tandem.dev/resync");
    assert_eq!(resync.request().text, "demo-b-0");
    let failover = Action::Failover(GroupName::b(), None);
    assert_eq!(failover.annotation(), "tandem.dev/failover");
    assert!(failover.request().target().is_ok() && resync.request().target().is_ok());
}

#[test]
fn a_target_in_another_slot_is_rejected_with_the_valid_ones() {
    assert_eq!(refusal(&switchover(Some("demo-a-1")), &object()), "taken");
    let text = refusal(&switchover(Some("demo-b-0")), &object());
    assert!(text.contains("no instance `demo-b-0` in group a"), "{text}");
    assert!(text.contains("there are demo-a-0, demo-a-1"), "{text}");
    let text = refusal(&Action::Resync("demo-c-0".into()), &object());
    assert!(text.contains("demo-b-0"), "{text}");
    let other = Action::Failover(GroupName::parse("c").unwrap(), None);
    let text = refusal(&other, &object());
    assert_eq!(text, "there is no group `c`; there are a, b");
}

#[test]
fn the_slot_can_be_omitted_only_if_there_is_one() {
    let mut object = object();
    let remedy = only_slot(&object).unwrap_err().remedy().unwrap();
    assert!(remedy.ends_with("a, b"), "{remedy}");
    object.status.as_mut().unwrap().members.pop();
    assert_eq!(only_slot(&object).unwrap(), GroupName::a());
}

#[test]
fn a_request_to_a_paused_or_busy_resource_is_rejected() {
    let mut paused = object();
    paused.spec.pause = true;
    assert!(refusal(&switchover(None), &paused).contains("set spec.pause to false"));
    let mut busy = object();
    let asked = [("tandem.dev/failover".to_string(), "b".to_string())];
    busy.metadata.annotations = Some(asked.into());
    let text = refusal(&switchover(None), &busy);
    assert!(
        text.contains("there is already a request for `demo`: `failover b`"),
        "{text}"
    );
}

fn snapshot(epoch: u64, holder: &str) -> Snapshot {
    let status = FleetStatus {
        members: vec![
            member("demo-a-0", "a", holder == "demo-a-0"),
            member("demo-a-1", "a", holder == "demo-a-1"),
        ],
        services: vec![ServiceStatus {
            name: "demo-a".into(),
            targets: vec![holder.into()],
            ..ServiceStatus::default()
        }],
        ..FleetStatus::default()
    };
    Snapshot {
        name: "demo".into(),
        namespace: "prod".into(),
        generation: 1,
        replicas_per_master: Some(1),
        status,
        claims: vec![ClaimSnapshot {
            slot: "a".into(),
            instance: holder.into(),
            epoch: Epoch(epoch),
        }],
        ..Snapshot::default()
    }
}

fn ready(snapshot: &mut Snapshot) {
    snapshot.status.conditions = vec![Condition {
        kind: "Ready".into(),
        status: ConditionStatus::True,
        reason: "AllServing".into(),
        message: String::new(),
        observed_generation: 1,
        last_transition_time: String::new(),
    }];
}

#[test]
fn a_switchover_is_served_once_the_new_holder_writes_and_the_slot_points_at_it() {
    let before = Before {
        epoch: Epoch(2),
        full_resyncs: 0,
    };
    let action = switchover(None);
    let stage = |pending, snapshot: &Snapshot| judge(&action, &before, pending, snapshot);
    let mut old = snapshot(2, "demo-a-0");
    ready(&mut old);
    assert_eq!(stage(true, &old), Stage::Asked);
    assert_eq!(stage(false, &old), Stage::Taken);
    let mut closed = snapshot(3, "demo-a-1");
    closed.status.members[1].writable = false;
    assert_eq!(stage(true, &closed), Stage::Asked);
    let mut new = snapshot(3, "demo-a-1");
    assert_eq!(stage(true, &new), Stage::Served);
    ready(&mut new);
    assert_eq!(stage(true, &new), Stage::Served);
    assert_eq!(stage(false, &new), Stage::Restored);
    new.status.services[0].targets.clear();
    assert_eq!(stage(false, &new), Stage::Taken);
}

#[test]
fn a_resync_ends_when_one_more_was_counted_and_the_links_stream() {
    let before = Before {
        epoch: Epoch(0),
        full_resyncs: 1,
    };
    let action = Action::Resync("demo-a-1".into());
    let mut snapshot = snapshot(2, "demo-a-0");
    let link = |state: &str, full_resyncs| LinkSummary {
        kind: "replica".into(),
        state: state.into(),
        full_resyncs,
        ..LinkSummary::default()
    };
    snapshot.status.members[1].links = vec![link("streaming", 1)];
    assert_eq!(judge(&action, &before, false, &snapshot), Stage::Taken);
    snapshot.status.members[1].links = vec![link("full_resync", 2)];
    assert_eq!(judge(&action, &before, false, &snapshot), Stage::Taken);
    snapshot.status.members[1].links = vec![link("streaming", 2)];
    assert_eq!(judge(&action, &before, true, &snapshot), Stage::Asked);
    assert_eq!(judge(&action, &before, false, &snapshot), Stage::Restored);
}
