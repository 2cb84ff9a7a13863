//! The Service of a group follows the rule of `-rw`, and returns to its group.

use tandem_plan::fleet::FleetPlan;

use super::fixture::{hub_plan_of, plan_of};
use super::inspect::target;
use super::pair::{ALL_WRITES, HEALTHY_PAIR, pair, world};

const SILENT: &str = ", age: 5000, missed: 20";
const UNHEARD: &str = ", contact: 5000";
const EXITED: &str = ", exited: 5000";

/// Returns the claims and Services of a pair whose master `b` serves all clients.
fn diverted() -> String {
    HEALTHY_PAIR.replace("[dm-a-0]", "[dm-b-0]")
}

fn targets(plan: &FleetPlan) -> [String; 2] {
    ["dm-rw", "dm-a"].map(|service| target(plan, service))
}

#[test]
fn the_service_of_a_lost_master_moves_with_rw() {
    for fault in [SILENT, EXITED] {
        let plan = world("", [fault, fault, UNHEARD, ""]);
        assert_eq!(targets(&plan), ["dm-b-0"; 2], "{plan}");
    }
}

#[test]
fn the_service_stays_with_a_master_that_only_the_operator_has_lost() {
    let plan = world("", [SILENT, SILENT, "", ""]);
    assert_eq!(targets(&plan), ["dm-a-0"; 2], "{plan}");
}

#[test]
fn the_service_waits_with_rw_for_a_replica_that_has_more_writes() {
    let targets_if_b_holds = |records: u64| {
        let fields = [
            format!(", holds: {{1: 9}}{SILENT}"),
            format!(", holds: {{1: 9}}{UNHEARD}"),
            format!(", holds: {{1: {records}}}{UNHEARD}"),
            format!(", holds: {{1: {records}}}"),
        ];
        targets(&plan_of(&pair(HEALTHY_PAIR, fields)))
    };
    assert_eq!(targets_if_b_holds(9), ["dm-b-0"; 2]);
    assert_eq!(targets_if_b_holds(4), ["dm-a-0"; 2]);
}

#[test]
fn the_service_returns_once_its_master_accepts_writes_and_rw_stays() {
    let targets_with = |master: &str| {
        let fields = [master, "", "", ""].map(|it| format!("{ALL_WRITES}{it}"));
        targets(&plan_of(&pair(&diverted(), fields)))
    };
    assert_eq!(targets_with(SILENT), ["dm-b-0"; 2]);
    assert_eq!(targets_with(", read_only: true"), ["dm-b-0"; 2]);
    assert_eq!(targets_with(""), ["dm-b-0", "dm-a-0"]);
}

#[test]
fn the_other_master_serves_the_clients_of_one_that_is_being_refilled() {
    let full = ", holds: {2: 9000}";
    let plan = plan_of(&pair(&diverted(), ["", "", full, full]));
    assert_eq!(targets(&plan), ["dm-b-0"; 2], "{plan}");
    assert_eq!(target(&plan, "dm-ro"), "dm-b-1");
}

/// Returns the target of the Service of member `b`, which is silent. The hub has replaced its primary since then.
fn target_of_lost_member(current: &str, of_c: &str) -> String {
    let yaml = format!(
        "
spec: {{members: [{{name: a, replicas: 0}}, {{name: b}}, {{name: c, replicas: 0}}], hub: {{instances: 2}}}}
claims:
  a: {{epoch: 1, instance: shop-a-0}}
  b: {{epoch: 1, instance: shop-b-0}}
  c: {{epoch: 1, instance: shop-c-0}}
  hub: {{epoch: 2, instance: shop-hub-1}}
services: {{shop-rw: [shop-a-0], shop-a: [shop-a-0], shop-b: [{current}], shop-c: [shop-c-0]}}
instances:
  shop-a-0: {{role: double_master, epoch: 1, peer: shop-hub-1}}
  shop-b-0: {{role: double_master, epoch: 1, peer: shop-hub-0{SILENT}}}
  shop-b-1: {{role: replica, epoch: 1, follows: shop-b-0{SILENT}}}
  shop-c-0: {{role: double_master, epoch: 1, peer: shop-hub-1{of_c}}}
  shop-hub-0: {{role: double_master, epoch: 1{SILENT}}}
  shop-hub-1: {{role: double_master, epoch: 2, peers: [shop-a-0, shop-c-0]}}
"
    );
    target(&hub_plan_of(&yaml, |_| ()), "shop-b")
}

#[test]
fn the_next_member_serves_one_that_was_lost_with_the_primary_of_the_hub() {
    assert_eq!(target_of_lost_member("shop-b-0", ""), "shop-c-0");
}

#[test]
fn the_service_of_a_lost_member_moves_again_only_if_its_target_fails() {
    assert_eq!(target_of_lost_member("shop-a-0", ""), "shop-a-0");
    assert_eq!(target_of_lost_member("shop-c-0", EXITED), "shop-a-0");
}
