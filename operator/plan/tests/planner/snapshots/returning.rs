//! A master that answers `LOADING` after its start, and a replica that was behind when its primary failed.

use tandem_api::InstanceName;
use tandem_plan::Observed;
use tandem_plan::fleet::FleetPlan;
use tandem_proto::status::InstanceStatus;

use super::fixture::{edited_pair_plan_of, edited_plan_of};
use super::inspect::{claimant, message, target};
use super::pair::{ALL_WRITES, HEALTHY_PAIR, pair};

fn status<'o>(observed: &'o mut Observed, name: &str) -> &'o mut InstanceStatus {
    let is_it = |(it, _): &(&InstanceName, _)| it.as_str() == name;
    let (_, seen) = observed
        .instances
        .iter_mut()
        .find(is_it)
        .expect("it exists");
    &mut seen.answer.as_mut().expect("it has answered").status
}

fn with_returning(names: &[&str]) -> FleetPlan {
    edited_pair_plan_of(&pair(HEALTHY_PAIR, [ALL_WRITES; 4]), |observed| {
        for name in names {
            status(observed, name).sites.returning = Some("it waits".into());
        }
    })
}

#[test]
fn clients_go_to_the_master_that_is_current() {
    let plan = with_returning(&["dm-a-0"]);
    assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
    assert!(!plan.status.holds("Ready"), "{plan}");
}

#[test]
fn while_no_master_is_current_the_services_stay_and_the_status_says_why() {
    let plan = with_returning(&["dm-a-0", "dm-b-0"]);
    assert_eq!(target(&plan, "dm-rw"), "dm-a-0");
    assert!(!plan.status.holds("Writable"), "{plan}");
    assert!(message(&plan, "Writable").contains("dm-a-0 is not current: it waits."));
}

#[test]
fn the_period_at_risk_includes_the_lag_of_the_promoted_replica() {
    let failed = format!(
        "{HEALTHY_PAIR}
instances:
  dm-a-0: {{exited: 500, role: double_master, epoch: 1, age: 746}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0}}
"
    );
    let plan = edited_pair_plan_of(&failed, |observed| {
        status(observed, "dm-a-1").links[0].lag_ms = 70_000 + 500 + 746;
    });
    let start = plan.groups[0].failover.as_ref().expect("a failover");
    assert_eq!(start.loss.unseen_ms, 70_000);
}

#[test]
fn a_master_that_does_not_know_its_members_yet_gets_no_clients() {
    let plan = edited_pair_plan_of(&pair(HEALTHY_PAIR, [ALL_WRITES; 4]), |observed| {
        status(observed, "dm-a-0").members.clear();
    });
    assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
}

#[test]
fn a_quorum_that_has_lost_all_volumes_starts_again_only_if_another_site_fills_it() {
    let plan = |last: &str, is_filled_remotely| {
        let yaml = format!(
            "
spec: {{}}
claims: {{a: {{epoch: 1, instance: sm-a-0, voters: [sm-a-0, sm-a-1, sm-a-2]}}}}
instances:
  sm-a-0: {{directory: new-0, members: [1]}}
  sm-a-1: {{directory: new-1, members: [1]}}
  sm-a-2: {last}
"
        );
        edited_plan_of(&yaml, |it| it.is_filled_remotely = is_filled_remotely)
    };
    let new = "{directory: new-2, members: [1]}";
    assert_eq!(claimant(&plan(new, true)), Some("sm-a-0"));
    assert_eq!(claimant(&plan(new, false)), None);
    assert_eq!(claimant(&plan("{exited: 500}", true)), None);
}
