//! A hub of three instances is a quorum while it has a majority, and relays with one instance otherwise.

use tandem_plan::fleet::FleetPlan;
use tandem_proto::Epoch;
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::quorum::{LeaderStatus, QuorumStatus, Term, Voters};

use super::fixture::hub_plan_of;

const VOTERS: [&str; 3] = ["shop-hub-0", "shop-hub-1", "shop-hub-2"];
const SILENT: &str = ", age: 5000, missed: 20";
const UNHEARD: &str = ", contact: 5000";

fn plan(claim: &str, [h0, h1, h2]: [&str; 3], edit: impl Fn(&mut InstanceStatus)) -> FleetPlan {
    let of_members = if h0 == SILENT { UNHEARD } else { "" };
    let yaml = format!(
        "
spec: {{members: [{{name: a, replicas: 0}}, {{name: b, replicas: 0}}]}}
claims:
  a: {{epoch: 1, instance: shop-a-0}}
  b: {{epoch: 1, instance: shop-b-0}}
  hub: {{epoch: 1, instance: shop-hub-0{claim}}}
instances:
  shop-a-0: {{role: double_master, epoch: 1, peer: shop-hub-0{of_members}}}
  shop-b-0: {{role: double_master, epoch: 1, peer: shop-hub-0{of_members}}}
  shop-hub-0: {{role: double_master, epoch: 1, peers: [shop-a-0, shop-b-0]{h0}}}
  shop-hub-1: {{role: replica, epoch: 1, follows: shop-hub-0{h1}}}
  shop-hub-2: {{role: replica, epoch: 1, follows: shop-hub-0{h2}}}
"
    );
    hub_plan_of(&yaml, |observed| {
        let all = observed.instances.values_mut();
        let answers = all.filter_map(|seen| seen.answer.as_mut());
        for answer in answers.filter(|it| it.status.hub) {
            edit(&mut answer.status);
        }
    })
}

/// Plans for a hub in quorum mode, whose primary reports the first `in_sync` voters as in sync.
fn quorum(fields: [&str; 3], in_sync: usize) -> FleetPlan {
    let term = Term {
        epoch: Epoch::FIRST,
        round: 0,
    };
    let leader = LeaderStatus {
        voters: Voters {
            version: 1,
            current: VOTERS.map(Into::into).to_vec(),
            earlier: Vec::new(),
        },
        in_sync: VOTERS[..in_sync].iter().map(|it| (*it).into()).collect(),
        ..LeaderStatus::default()
    };
    let claim = format!(", voters: [{}]", VOTERS.join(", "));
    plan(&claim, fields, |status| {
        status.quorum = Some(QuorumStatus {
            promised: term,
            synced: term,
            leader: status.role.is_primary().then(|| leader.clone()),
            ..QuorumStatus::default()
        });
    })
}

/// Returns the holder of the hub's next claim, and whether that claim has voters.
fn next_claim(plan: &FleetPlan) -> Option<(&str, bool)> {
    let claim = &plan.groups[2].claim.as_ref()?.claim;
    Some((claim.instance.as_str(), claim.electorate.is_some()))
}

#[test]
fn a_healthy_hub_becomes_a_quorum() {
    let plan = plan("", [""; 3], |_| ());
    assert_eq!(next_claim(&plan), Some(("shop-hub-0", true)), "{plan}");
}

#[test]
fn a_hub_does_not_wait_for_quorum_mode_while_an_instance_cannot_vote() {
    let plan = plan("", ["", "", SILENT], |_| ());
    assert_eq!(next_claim(&plan), None, "{plan}");
    assert!(!plan.to_string().contains("to take effect"), "{plan}");
}

#[test]
fn a_hub_stays_a_quorum_while_it_has_a_majority() {
    for (fields, in_sync) in [
        ([""; 3], 3),
        (["", "", SILENT], 2),
        (["", SILENT, SILENT], 3),
    ] {
        let plan = quorum(fields, in_sync);
        assert_eq!(next_claim(&plan), None, "{plan}");
    }
    let plan = quorum([SILENT, UNHEARD, UNHEARD], 3);
    assert_eq!(next_claim(&plan), Some(("shop-hub-1", true)), "{plan}");
}

#[test]
fn the_primary_of_a_hub_relays_alone_if_no_replica_can_vote() {
    for replica in [SILENT, ", link: full_resync", ", volume_full: true"] {
        let plan = quorum(["", replica, SILENT], 1);
        assert_eq!(next_claim(&plan), Some(("shop-hub-0", false)), "{plan}");
    }
}

#[test]
fn the_last_replica_of_a_hub_is_promoted_without_a_majority() {
    let plan = quorum([SILENT, SILENT, UNHEARD], 3);
    assert_eq!(next_claim(&plan), Some(("shop-hub-2", false)), "{plan}");
}

#[test]
fn a_hub_stays_a_quorum_while_a_slow_operator_has_not_asked_its_replicas() {
    let plan = quorum(["", ", age: 5000", ", age: 5000"], 1);
    assert_eq!(next_claim(&plan), None, "{plan}");
}
