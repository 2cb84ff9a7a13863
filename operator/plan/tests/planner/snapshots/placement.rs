//! The stages of a move, and the spreading of the primaries of shards.

use tandem_api::{GroupName, InstanceName};
use tandem_plan::electorate::Electorate;
use tandem_plan::fleet::FleetPlan;
use tandem_plan::placement::{Room, ShardGroup};
use tandem_plan::{Observed, Placement};
use tandem_proto::status::quorum::LeaderStatus;

use super::fixture::{edited_plan_of, single_plan_of};
use super::inspect::{claimant, message, reason, steps};
use super::voters::voters_yaml;

const ON_1: &str = ", placement: {node: n1}";
const ON_2: &str = ", placement: {node: n2}";
const ON_3: &str = ", placement: {node: n3}";
const FILLED: &str =
    "role: replica, epoch: 1, members: [1], follows: sm-a-0, holds: {1: 9}, placement: {node: n3}";
const NOTHING: [&str; 0] = [];

fn name(text: &str) -> InstanceName {
    InstanceName::parse(text).expect("a name")
}

/// Plans for three voters, of which `sm-a-1` shares the primary's node and has a successor with these fields.
fn moving(successor: &str, edit: impl FnOnce(&mut Observed)) -> FleetPlan {
    let voters = voters_yaml("free: {n3: x}", [ON_1, ON_1, ON_2]);
    edited_plan_of(&format!("{voters}  sm-a-101: {{{successor}}}\n"), edit)
}

fn placement<'o>(observed: &'o mut Observed, instance: &str) -> &'o mut Placement {
    &mut observed
        .instances
        .get_mut(&name(instance))
        .expect("in the fixture")
        .placement
}

fn electorate(observed: &mut Observed) -> &mut Electorate {
    let claim = observed
        .claims
        .get_mut(&GroupName::a())
        .expect("in the fixture");
    claim.electorate.as_mut().expect("in the fixture")
}

fn leader(observed: &mut Observed) -> &mut LeaderStatus {
    let primary = observed
        .instances
        .get_mut(&name("sm-a-0"))
        .expect("in the fixture");
    let status = &mut primary.answer.as_mut().expect("in the fixture").status;
    status
        .quorum
        .as_mut()
        .expect("in the fixture")
        .leader
        .as_mut()
        .expect("in the fixture")
}

/// Gives the successor the seat of `sm-a-1`, in the claim, on the primary and in the charter.
fn seat(observed: &mut Observed) {
    electorate(observed)
        .seats
        .insert(name("sm-a-1"), "sm-a-101".into());
    let voters = electorate(observed).voters();
    leader(observed).in_sync.clone_from(&voters.current);
    leader(observed).voters = voters.clone();
    let answers = observed
        .instances
        .values_mut()
        .filter_map(|it| it.answer.as_mut());
    for charter in answers.filter_map(|it| it.status.quorum.as_mut()?.charter.as_mut()) {
        charter.voters = voters.clone();
        charter.priorities.retain(|id, _| voters.contains(id));
        charter.priorities.insert("sm-a-101".into(), 0);
    }
}

/// Returns the id to which a plan gives the seat of `sm-a-1`.
fn new_seat(plan: &FleetPlan) -> Option<String> {
    let electorate = plan.groups[0].claim.as_ref()?.claim.electorate.as_ref()?;
    assert_eq!(electorate.seats.len(), 3);
    Some(electorate.seats[&name("sm-a-1")].to_string())
}

#[test]
fn a_replica_is_left_alone_while_its_successor_has_no_node_or_lacks_data() {
    let pending = "never_answered: true, placement: {trouble: {unschedulable: {why: no cpu}}}";
    let copying = format!("{FILLED}, link: full_resync");
    for (successor, progressing, words) in [
        (pending, "UpToDate", "cannot be scheduled: no cpu"),
        (copying.as_str(), "Moving", "copies the data"),
    ] {
        let plan = moving(successor, |_| ());
        assert!(plan.is_idle(), "{plan}");
        assert!(plan.status.holds("Ready"), "{plan}");
        assert_eq!(plan.status.members.len(), 3);
        assert_eq!(reason(&plan, "Progressing"), progressing);
        assert!(message(&plan, "Redundant").contains(words), "{plan}");
    }
}

#[test]
fn a_move_does_not_hide_an_instance_that_has_to_start() {
    let copying = format!("{FILLED}, link: full_resync");
    let plan = moving(&copying, |it| drop(it.instances.remove(&name("sm-a-2"))));
    assert_eq!(reason(&plan, "Progressing"), "Starting");
}

#[test]
fn the_old_volume_is_retired_only_after_the_successor_has_its_seat() {
    let plan = moving(FILLED, |_| ());
    assert_eq!(new_seat(&plan).as_deref(), Some("sm-a-101"));
    assert_eq!(steps(&plan), NOTHING);
    assert_eq!(plan.status.replicas, 2);

    let changing = moving(FILLED, |it| {
        let earlier = vec![electorate(it).voters().current];
        seat(it);
        electorate(it).earlier.clone_from(&earlier);
        leader(it).voters.earlier = earlier;
    });
    assert_eq!(steps(&changing), NOTHING);
    assert_eq!(
        steps(&moving(FILLED, seat)),
        ["relocate sm-a-1 from node n1"]
    );
}

#[test]
fn a_successor_frees_its_volume_when_the_others_have_a_majority() {
    let handed_over = |in_sync: usize| {
        steps(&moving(FILLED, |it| {
            seat(it);
            leader(it).in_sync.truncate(in_sync);
            placement(it, "sm-a-101").is_handed_over = true;
            it.instances.remove(&name("sm-a-1"));
        }))
    };
    assert_eq!(handed_over(3), ["stop sm-a-101"]);
    assert_eq!(handed_over(2), NOTHING);
}

#[test]
fn a_useless_successor_returns_its_seat_and_is_then_stopped() {
    for successor in [
        FILLED.replace("n3", "n1"),
        FILLED.replace("n3", "n2"),
        FILLED.replace("n3", "n3, leaving: drained"),
        FILLED.replace("n3", "n3, outdated: image"),
        format!("{FILLED}, volume_full: true"),
    ] {
        let seated = moving(&successor, seat);
        assert_eq!(new_seat(&seated).as_deref(), Some("sm-a-1"));
        assert_eq!(steps(&seated), NOTHING);
        assert_eq!(steps(&moving(&successor, |_| ())), ["stop sm-a-101"]);
    }
}

#[test]
fn a_second_successor_is_not_taken_for_the_first() {
    let drained = FILLED.replace("n3", "n3, leaving: drained");
    let silent = format!("{drained}, directory: sm-a-1, age: 90000");
    let plan = moving(&silent, Observed::forget_former_successors);
    assert_eq!(steps(&plan), ["stop sm-a-101"]);
}

#[test]
fn in_async_mode_a_successor_replaces_the_replica_and_is_never_promoted() {
    let plan = |primary: &str| {
        single_plan_of(&format!(
            "
spec: {{replicas: 1}}
claims: {{a: {{epoch: 1, instance: sm-a-0}}}}
instances:
  sm-a-0: {{role: primary, epoch: 1, members: [1], holds: {{1: 9}}{ON_1}{primary}}}
  sm-a-1: {{role: replica, epoch: 1, members: [1], follows: sm-a-0, holds: {{1: 8}}{ON_1}}}
  sm-a-101: {{{FILLED}}}
"
        ))
    };
    assert_eq!(steps(&plan("")), ["relocate sm-a-1 from node n1"]);
    assert_eq!(claimant(&plan(", exited: 5")), Some("sm-a-1"));
}

#[test]
fn the_pause_after_a_failed_move_is_reported() {
    let plan = edited_plan_of(&voters_yaml("", [ON_1, ON_1, ON_2]), |it| {
        it.room.insert(GroupName::a(), Room::Paused);
    });
    assert_eq!(steps(&plan), NOTHING);
    assert!(message(&plan, "Redundant").contains("after a pause"));
}

#[test]
fn shards_divide_the_nodes_with_fewer_primaries_among_themselves() {
    let never = "spec: {failover: {spreadDelayMs: 0}}";
    let later = "spec: {failover: {spreadDelayMs: 60001}}";
    // The nodes of the primaries of three shards, and the position of this shard among them.
    for (head, nodes, own, expected) in [
        ("", ["n1", "n1", "n1"], 0, Some("sm-a-1")),
        ("", ["n1", "n1", "n1"], 1, Some("sm-a-2")),
        ("", ["n1", "n1", "n1"], 2, None),
        ("", ["n2", "n1", "n1"], 1, Some("sm-a-2")),
        ("", ["n2", "n3", "n1"], 2, None),
        (never, ["n1", "n1", "n1"], 0, None),
        (later, ["n1", "n1", "n1"], 0, None),
    ] {
        let group = |(at, node): (usize, &str)| ShardGroup {
            primary: name(&format!("other{at}-a-0")),
            node: node.into(),
            replica_nodes: ["n1", "n2", "n3"].map(String::from).into(),
        };
        let plan = edited_plan_of(&voters_yaml(head, [ON_1, ON_2, ON_3]), |it| {
            it.shard_groups = nodes.into_iter().enumerate().map(group).collect();
            it.shard_groups[own].primary = name("sm-a-0");
        });
        assert_eq!(claimant(&plan), expected, "{nodes:?} {own}: {plan}");
    }
}
