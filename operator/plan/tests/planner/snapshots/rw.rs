//! Moves of `-rw` between instances that have a port for its clients.

use tandem_api::InstanceName;
use tandem_plan::fleet::may_be_unseen_heir;
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::quorum::{Charter, QuorumStatus};

use super::fixture::{answering, plan_of};
use super::inspect::{reason, state, steps, target};
use super::pair::{FIRST_CLAIMS, HEALTHY_PAIR, SWITCHOVER, pair, world};

const HOLDS: &str = ", rw: {port: 5379, is_open: true, route: {term: 4, holder: dm-a-0}}";
const FORWARDS: &str = ", rw: {port: 5379, is_open: false, route: {term: 4, holder: dm-a-0, address: {host: h, port: 5379}}}";
const HAS_TAKEN: &str = ", rw: {port: 5379, is_open: true, route: {term: 5, holder: dm-b-0}}";
const LEAVING: &str = ", placement: {leaving: node n1 is cordoned}";
const SILENT: &str = ", age: 5000, missed: 20";
const REFUSING: &str = ", missed: 1, refusing: true";
const REFUSED: &str = ", link: connecting, source_gone: true";

#[test]
fn nothing_happens_while_all_know_the_holder() {
    let plan = world("", [HOLDS, FORWARDS, FORWARDS, FORWARDS]);
    assert!(plan.is_idle(), "{plan}");
}

#[test]
fn a_resource_is_not_ready_until_rw_has_a_target() {
    let closed = plan_of(&pair(FIRST_CLAIMS, [FORWARDS; 4]));
    assert_eq!(target(&closed, "dm-rw"), "");
    assert_eq!(reason(&closed, "Ready"), "NoRwTarget");
    assert!(!closed.status.holds("Ready"), "{closed}");

    let open = plan_of(&pair(FIRST_CLAIMS, [HOLDS, FORWARDS, FORWARDS, FORWARDS]));
    assert_eq!(target(&open, "dm-rw"), "dm-a-0");
    assert!(open.status.holds("Ready"), "{open}");
}

#[test]
fn a_leaving_master_keeps_its_role_and_the_service_until_the_other_serves_rw() {
    let plan = world(
        "",
        [&[HOLDS, LEAVING].concat(), FORWARDS, FORWARDS, FORWARDS],
    );
    assert_eq!(steps(&plan), ["hand over -rw: dm-b-0 (dm-a-0)"]);
    assert_eq!(target(&plan, "dm-rw"), "dm-a-0");
}

#[test]
fn if_the_other_master_cannot_catch_up_the_clients_wait_for_the_replica() {
    let failed = "attempts: {'hand over -rw: dm-b-0': {age_ms: 900, failures: 1, error: behind}}";
    let plan = world(
        failed,
        [&[HOLDS, LEAVING].concat(), FORWARDS, FORWARDS, FORWARDS],
    );
    assert_eq!(steps(&plan), [SWITCHOVER]);
    assert_eq!(target(&plan, "dm-rw"), "dm-a-0");
}

#[test]
fn a_master_that_is_silent_is_not_waited_for() {
    let (master, replica) = ([HOLDS, SILENT].concat(), [FORWARDS, SILENT].concat());
    let peer = [FORWARDS, ", contact: 5000"].concat();
    let plan = world("", [&master, &replica, &peer, FORWARDS]);
    assert_eq!(steps(&plan), ["take -rw: dm-b-0"]);
}

#[test]
fn a_master_that_has_just_crashed_is_neither_collected_from_nor_asked_to_switch_over() {
    let (master, witness) = ([HOLDS, REFUSING].concat(), [FORWARDS, REFUSED].concat());
    let plan = world("", [&master, &witness, &witness, FORWARDS]);
    assert_eq!(steps(&plan), ["promote dm-a-1 epoch 2", "take -rw: dm-b-0"]);
}

#[test]
fn without_another_master_the_service_moves_with_the_claim_if_the_holder_has_ended() {
    let target_after = |fault: &str, replica: &str| {
        let gone = ", exited: 5000";
        let plan = world("", [&[HOLDS, fault].concat(), replica, gone, gone]);
        assert_eq!(state(&plan), "opening dm-a-1 epoch 2");
        target(&plan, "dm-rw")
    };
    assert_eq!(
        target_after(REFUSING, &[FORWARDS, REFUSED].concat()),
        "dm-a-1"
    );
    // Without the port, the replica would serve stale reads.
    assert_eq!(target_after(REFUSING, REFUSED), "dm-a-0");
    // It would forward its clients to the hung holder. An empty Service would delay the next change.
    assert_eq!(
        target_after(SILENT, &[FORWARDS, ", contact: 5000"].concat()),
        "dm-a-0"
    );
}

#[test]
fn a_replica_that_restarts_changes_no_role() {
    let plan = world(
        "",
        [HOLDS, &[FORWARDS, REFUSING].concat(), FORWARDS, FORWARDS],
    );
    assert_eq!(state(&plan), "serving dm-a-0 epoch 1");
    assert_eq!(steps(&plan), [""; 0]);
    assert_eq!(target(&plan, "dm-ro"), "dm-b-1");
}

#[test]
fn a_former_holder_that_returns_forwards_and_does_not_get_the_service_back() {
    let plan = world("", [HOLDS, FORWARDS, HAS_TAKEN, FORWARDS]);
    let reported =
        ["dm-a-0", "dm-a-1", "dm-b-1"].map(|name| format!("forward -rw: {name} revision 5"));
    assert_eq!(steps(&plan), reported);
    assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
}

#[test]
fn a_master_without_the_port_gets_the_service_at_once_and_the_others_forward_to_it() {
    let plan = world("", [&[HOLDS, LEAVING].concat(), "", "", ""]);
    assert_eq!(steps(&plan), ["forward -rw: dm-a-0 revision 5"]);
    assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
}

#[test]
fn a_holder_that_wakes_up_does_not_get_the_service_back_from_a_master_without_the_port() {
    let plan = world("", ["", "", HAS_TAKEN, ""]);
    assert_eq!(steps(&plan), ["forward -rw: dm-b-0 revision 6"]);
    assert_eq!(target(&plan, "dm-rw"), "dm-a-0");
}

#[test]
fn after_a_crash_clients_wait_for_the_replica_if_the_other_master_is_behind() {
    let steps_if_b_holds = |records: u64| {
        let fields = [
            format!(", holds: {{1: 9}}{HOLDS}{SILENT}"),
            format!(", contact: 5000, holds: {{1: 9}}{FORWARDS}"),
            format!(", contact: 5000, holds: {{1: {records}}}{FORWARDS}"),
            format!(", holds: {{1: {records}}}{FORWARDS}"),
        ];
        let plan = plan_of(&pair(HEALTHY_PAIR, fields));
        assert_eq!(state(&plan), "opening dm-a-1 epoch 2");
        steps(&plan)
    };
    let take = "take -rw: dm-b-0".to_owned();
    assert!(steps_if_b_holds(9).contains(&take));
    assert!(!steps_if_b_holds(4).contains(&take));
}

#[test]
fn a_new_operator_waits_for_the_replica_if_the_other_master_is_behind() {
    let unheard = ", never_answered: true, predates_operator: true, running: 100, missed: 1";
    let moves = |holder: &str, replica: &str, records: u64| {
        let fields = [
            holder.to_owned(),
            format!(", contact: 5000, holds: {{1: 9}}{FORWARDS}{replica}"),
            format!(", contact: 5000, holds: {{1: {records}}}{FORWARDS}"),
            format!(", holds: {{1: {records}}}{FORWARDS}"),
        ];
        let plan = plan_of(&pair(HEALTHY_PAIR, fields));
        steps(&plan).contains(&"take -rw: dm-b-0".to_owned()) || target(&plan, "dm-rw") == "dm-b-0"
    };
    assert!(moves(unheard, "", 9));
    assert!(!moves(unheard, "", 4));
    assert!(!moves(unheard, unheard, 4));
}

#[test]
fn a_fenced_master_without_replicas_keeps_running_while_the_other_cannot_catch_up() {
    let plan = plan_of(&format!(
        "
spec: {{replicasPerMaster: 0, maintenance: {{fenced: [dm-a-0]}}}}
attempts: {{'hand over -rw: dm-b-0': {{age_ms: 900, failures: 1, error: behind}}}}
{FIRST_CLAIMS}
services: {{dm-rw: [dm-a-0], dm-ro: [dm-a-0, dm-b-0], dm-a: [dm-a-0], dm-b: [dm-b-0]}}
instances:
  dm-a-0: {{role: double_master, epoch: 1, peer: dm-b-0, holds: {{1: 9}}{HOLDS}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0, holds: {{1: 4}}{FORWARDS}}}
"
    ));
    let text = plan.to_string();
    assert!(text.contains("lacks its last writes"), "{text}");
    assert!(!steps(&plan).contains(&"stop dm-a-0".to_owned()), "{text}");
}

#[test]
fn a_new_operator_outranks_the_routes_that_it_cannot_see_before_it_moves_the_service() {
    let plan_at = |revision: u64| {
        let unseen = "{never_answered: true, running: 60000, predates_operator: true, missed: 200}";
        let holds = HAS_TAKEN.replace("term: 5", &format!("term: {revision}"));
        plan_of(&format!(
            "{HEALTHY_PAIR}
instances:
  dm-a-0: {unseen}
  dm-a-1: {unseen}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0, contact: 60000{holds}}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0}}
"
        ))
    };
    let before = plan_at(5);
    assert!(steps(&before).contains(&"take -rw: dm-b-0".to_owned()));
    assert_ne!(target(&before, "dm-rw"), "dm-b-0");
    assert_eq!(target(&plan_at(2048), "dm-rw"), "dm-b-0");
}

#[test]
fn the_first_holder_is_the_first_master_that_accepts_writes_unless_the_disks_are_full() {
    let steps_with = |first: &str, second: &str| {
        let fields =
            [first, "", second, ""].map(|it| format!("{it}, rw: {{port: 5379, is_open: false}}"));
        let mut all = steps(&plan_of(&pair(FIRST_CLAIMS, fields)));
        all.retain(|it| it.contains("-rw"));
        all
    };
    let starting = ", read_only: true";
    let full = ", volume_full: true";
    assert_eq!(steps_with(starting, starting), [""; 0]);
    assert_eq!(steps_with(starting, ""), ["take -rw: dm-b-0"]);
    assert_eq!(
        steps_with(full, full).len(),
        1,
        "either master serves reads"
    );
}

/// Returns the status of one of the three voters of slot `a`.
fn voter(name: &str, promised_to: &str) -> InstanceStatus {
    let seen = answering(&InstanceName::parse(name).expect("a name"));
    let mut charter = Charter::default();
    charter.voters.current = vec!["dm-a-0".into(), "dm-a-1".into(), "dm-a-2".into()];
    let mut status = seen.answer.expect("an answer").status;
    status.quorum = Some(QuorumStatus {
        charter: Some(Box::new(charter)),
        promised_to: promised_to.into(),
        ..QuorumStatus::default()
    });
    status
}

#[test]
fn a_move_waits_for_a_silent_voter_that_may_have_been_elected() {
    for (other, waits_if_planned, waits_after_failure) in [
        (Some(voter("dm-a-2", "dm-a-0")), false, false),
        (Some(voter("dm-a-2", "dm-a-1")), true, true),
        (Some(voter("dm-a-1", "dm-a-1")), false, false),
        (None, true, false),
    ] {
        let mut informed = vec![voter("dm-a-0", "dm-a-0")];
        informed.extend(other);
        let waits = |is_planned| may_be_unseen_heir(&"dm-a-1".into(), &informed, is_planned);
        assert_eq!(waits(true), waits_if_planned);
        assert_eq!(waits(false), waits_after_failure);
    }
}

#[test]
fn the_service_of_a_slot_is_drained_even_if_rw_cannot_move() {
    let steps_after = |left_ms: u64, gone_ms: u64| {
        let head = format!(
            "attempts: {{'hand over -rw: dm-b-0': {{age_ms: 900, failures: 1, error: behind}}}}
since_slot_routed_ms: {{dm-a-0: {left_ms}}}"
        );
        let primary = format!("{HOLDS}{LEAVING}, clients_gone: 0, drained: {gone_ms}");
        steps(&world(&head, [&primary, FORWARDS, FORWARDS, FORWARDS]))
    };
    assert_eq!(steps_after(900, 0), [""; 0]);
    assert_eq!(steps_after(1200, 0), ["disconnect dm-a-0"]);
    assert_eq!(steps_after(1700, 500), [SWITCHOVER]);
    assert_eq!(steps_after(10_000, 0), ["disconnect dm-a-0"]);
}
