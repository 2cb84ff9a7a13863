//! Members that join a hub, replicate through it, and leave.

use expect_test::expect;

use super::fixture::hub_text_of;

/// Returns the plan for `members` and a hub of one instance. `more` is appended to the fixture.
fn cluster(members: &str, more: &str) -> String {
    hub_text_of(&format!(
        "
spec: {{members: [{members}], hub: {{instances: 1}}}}
claims:
  a: {{epoch: 1, instance: shop-a-0}}
  b: {{epoch: 1, instance: shop-b-0}}
  hub: {{epoch: 1, instance: shop-hub-0}}
{more}"
    ))
}

const AB: &str = "{name: a, replicas: 0}, {name: b, replicas: 0}";
const ABC: &str = "{name: a, replicas: 0}, {name: b, replicas: 0}, {name: c, replicas: 0}";

#[test]
fn the_hub_agrees_on_a_data_set_with_one_member_first() {
    let instances = |of_hub: &str| {
        format!(
            "
instances:
  shop-a-0: {{role: primary, epoch: 1, members: [1, 2, 3], data_set: x}}
  shop-b-0: {{role: primary, epoch: 1, members: [1, 2, 3], data_set: y}}
  shop-hub-0: {{role: primary, epoch: 1, members: [1, 2, 3], data_set: {of_hub}}}
"
        )
    };
    expect![[r#"
        group a: serving shop-a-0 epoch 1
          step  peer shop-a-0 -> shop-hub-0 server id 3
        group b: serving shop-b-0 epoch 1
        group hub: serving shop-hub-0 epoch 1
          step  peer shop-hub-0 -> shop-a-0 server id 1
        service shop-a -> none
        service shop-b -> none
        service shop-ro -> none
        service shop-rw -> none
        event Normal PeerFormed: shop-a-0 replicates from shop-hub-0
        event Normal PeerFormed: shop-hub-0 replicates from shop-a-0
        requeue after 1000 ms
    "#]]
    .assert_eq(&cluster(AB, &instances("z")));
    expect![[r#"
        group a: serving shop-a-0 epoch 1
          step  peer shop-a-0 -> shop-hub-0 server id 3
        group b: serving shop-b-0 epoch 1
          step  peer shop-b-0 -> shop-hub-0 server id 3
        group hub: serving shop-hub-0 epoch 1
          step  peer shop-hub-0 -> shop-a-0 server id 1, shop-b-0 server id 2
        service shop-a -> none
        service shop-b -> none
        service shop-ro -> none
        service shop-rw -> none
        event Normal PeerFormed: shop-a-0 replicates from shop-hub-0
        event Normal PeerFormed: shop-b-0 replicates from shop-hub-0
        event Normal PeerFormed: shop-hub-0 replicates from shop-a-0, shop-b-0
        requeue after 1000 ms
    "#]]
    .assert_eq(&cluster(AB, &instances("x")));
}

const RUNNING: &str = "
services: {shop-rw: [shop-a-0], shop-ro: [shop-a-0, shop-b-0], shop-a: [shop-a-0], shop-b: [shop-b-0]}
instances:
  shop-a-0: {role: double_master, epoch: 1, members: MEMBERS, peer: shop-hub-0, holds: {1: 9000, 2: 9000}}
  shop-b-0: {role: double_master, epoch: 1, members: MEMBERS, peer: shop-hub-0, holds: {1: 9000, 2: 9000}}
";

/// Adds the claim of a third member to a fixture that begins with [`RUNNING`].
fn with_claim_of_c(more: &str) -> String {
    format!("  c: {{epoch: 1, instance: shop-c-0}}{more}")
}

#[test]
fn a_new_member_is_known_to_all_before_it_is_linked() {
    let more = RUNNING.replace("MEMBERS", "[1, 2, 3]")
        + "  shop-hub-0: {role: double_master, epoch: 1, members: [1, 2, 3], peers: [shop-a-0, shop-b-0], holds: {1: 9000, 2: 9000}}
  shop-c-0: {role: primary, epoch: 1, members: []}
";
    expect![[r#"
        group a: serving shop-a-0 epoch 1
          step  members shop-a-0: 1 2 3 4
        group b: serving shop-b-0 epoch 1
          step  members shop-b-0: 1 2 3 4
        group c: serving shop-c-0 epoch 1
          step  members shop-c-0: 1 2 3 4
        group hub: serving shop-hub-0 epoch 1
          step  members shop-hub-0: 1 2 3 4
        service shop-a -> shop-a-0
        service shop-b -> shop-b-0
        service shop-c -> none
        service shop-ro -> shop-a-0 shop-b-0
        service shop-rw -> shop-a-0
        requeue after 1000 ms
    "#]]
    .assert_eq(&cluster(ABC, &with_claim_of_c(&more)));
}

#[test]
fn a_new_member_has_no_clients_until_it_has_the_data() {
    let with = |held: &str| {
        let more = RUNNING.replace("MEMBERS", "[1, 2, 3, 4]")
            + "  shop-hub-0: {role: double_master, epoch: 1, members: [1, 2, 3, 4], peers: [shop-a-0, shop-b-0, shop-c-0], holds: {1: 9000, 2: 9000}}
  shop-c-0: {role: double_master, epoch: 1, members: [1, 2, 3, 4], peer: shop-hub-0, holds: HELD}
";
        with_claim_of_c(&more.replace("HELD", held))
    };
    expect![[r#"
        group a: serving shop-a-0 epoch 1
        group b: serving shop-b-0 epoch 1
        group c: serving shop-c-0 epoch 1
        group hub: serving shop-hub-0 epoch 1
        service shop-a -> shop-a-0
        service shop-b -> shop-b-0
        service shop-c -> none
        service shop-ro -> shop-a-0 shop-b-0
        service shop-rw -> shop-a-0
        requeue after 1000 ms
    "#]]
    .assert_eq(&cluster(ABC, &with("{1: 9000, 2: 500}")));
    expect![[r#"
        group a: serving shop-a-0 epoch 1
        group b: serving shop-b-0 epoch 1
        group c: serving shop-c-0 epoch 1
        group hub: serving shop-hub-0 epoch 1
        service shop-a -> shop-a-0
        service shop-b -> shop-b-0
        service shop-c -> shop-c-0
        service shop-ro -> shop-a-0 shop-b-0 shop-c-0
        service shop-rw -> shop-a-0
        event Normal SlotSwitched: shop-c now routes to shop-c-0
        requeue after 1000 ms
    "#]]
    .assert_eq(&cluster(ABC, &with("{1: 9000, 2: 8990}")));
}

#[test]
fn the_hub_takes_over_the_writes_of_a_removed_member_before_it_stops() {
    let with = |of_hub: &str, peers: &str| {
        let more = RUNNING.replace("MEMBERS", "[1, 2, 3, 4]")
            + "  shop-hub-0: {role: double_master, epoch: 1, members: OF_HUB, peers: PEERS, holds: {1: 9000, 2: 9000}}
  shop-c-0: {role: double_master, epoch: 1, members: [1, 2, 3, 4], peer: shop-hub-0, holds: {1: 9000, 2: 9000}}
";
        with_claim_of_c(&more.replace("OF_HUB", of_hub).replace("PEERS", peers))
    };
    let leaving = with("[1, 2, 3, 4]", "[shop-a-0, shop-b-0, shop-c-0]");
    expect![[r#"
        group a: serving shop-a-0 epoch 1
        group b: serving shop-b-0 epoch 1
        group hub: serving shop-hub-0 epoch 1
          step  remove server id 4 on shop-hub-0
        group c: serving shop-c-0 epoch 1
        service shop-a -> shop-a-0
        service shop-b -> shop-b-0
        service shop-ro -> shop-a-0 shop-b-0
        service shop-rw -> shop-a-0
        event Normal MemberRemoved: shop-hub-0 takes over the writes of server id 4, whose group was removed
        requeue after 1000 ms
    "#]].assert_eq(&cluster(AB, &leaving));
    // The hub has demoted the member's primary.
    let removed = with("[1, 2, 3]", "[shop-a-0, shop-b-0]");
    let removed = removed.replace("shop-c-0: {role: double_master", "shop-c-0: {role: waiting");
    expect![[r#"
        group a: serving shop-a-0 epoch 1
          step  remove server id 4 on shop-a-0
        group b: serving shop-b-0 epoch 1
          step  remove server id 4 on shop-b-0
        group hub: serving shop-hub-0 epoch 1
        group c: lost: it was removed from the specification
          step! stop shop-c-0
        service shop-a -> shop-a-0
        service shop-b -> shop-b-0
        service shop-ro -> shop-a-0 shop-b-0
        service shop-rw -> shop-a-0
        event Normal InstanceStopped: shop-c-0 is removed; its volume is kept
        requeue after 1000 ms
    "#]]
    .assert_eq(&cluster(AB, &removed));
}

#[test]
fn a_removed_member_is_not_restarted_while_its_demoted_primary_stops() {
    let with = |role: &str| {
        let more = RUNNING.replace("MEMBERS", "[1, 2, 3]")
            + "  shop-hub-0: {role: double_master, epoch: 1, members: [1, 2, 3], peers: [shop-a-0, shop-b-0]}
  shop-c-0: {role: ROLE, epoch: 1, missed: 1, refusing: true, placement: {ready: true}}
  shop-c-1: {absent: true}
";
        cluster(AB, &with_claim_of_c(&more.replace("ROLE", role)))
    };
    let removed = "group c: lost: it was removed from the specification";
    let stopping = with("waiting");
    assert!(stopping.contains(removed), "{stopping}");
    assert!(!stopping.contains("start shop-c-1"), "{stopping}");
    // A primary that was not demoted may have writes that the hub lacks.
    let writing = with("primary");
    assert!(!writing.contains(removed), "{writing}");
}

#[test]
fn a_member_lists_a_removed_one_until_it_has_its_last_writes() {
    let plan = cluster(
        AB,
        "
instances:
  shop-a-0: {role: double_master, epoch: 1, members: [1, 2, 3, 4], peer: shop-hub-0, holds: {4: 90}}
  shop-b-0: {role: double_master, epoch: 1, members: [1, 2, 3, 4], peer: shop-hub-0, holds: {4: 89}}
  shop-hub-0: {role: double_master, epoch: 1, members: [1, 2, 3], peers: [shop-a-0, shop-b-0], holds: {4: 90}}
",
    );
    assert!(plan.contains("remove server id 4 on shop-a-0"), "{plan}");
    assert!(!plan.contains("remove server id 4 on shop-b-0"), "{plan}");
    assert!(!plan.contains("members shop-b-0"), "{plan}");
}

#[test]
fn the_report_policy_leaves_a_full_resync_to_the_user() {
    let more = RUNNING.replace("MEMBERS", "[1, 2, 3]").replace("shop-b-0: {role", "shop-b-0: {link: lost_place, role")
        + "  shop-hub-0: {role: double_master, epoch: 1, members: [1, 2, 3], peers: [shop-a-0, shop-b-0], holds: {1: 9000, 2: 9000}}
";
    let merged = cluster(AB, &more);
    assert!(
        merged.contains("full resync shop-b-0 <- shop-hub-0"),
        "{merged}"
    );
    let spec = "{members: [{name: a, replicas: 0}, {name: b, replicas: 0}], hub: {instances: 1, onLostPlace: Report}}";
    let claims = "claims: {a: {epoch: 1, instance: shop-a-0}, b: {epoch: 1, instance: shop-b-0}, hub: {epoch: 1, instance: shop-hub-0}}";
    let waits = hub_text_of(&format!("spec: {spec}\n{claims}{more}"));
    assert!(
        waits.contains("`kubectl tandem resync` of shop-b-0"),
        "{waits}"
    );
    assert!(!waits.contains("full resync shop-b-0"), "{waits}");
}

#[test]
fn the_next_member_with_its_writes_serves_a_member_during_its_failover() {
    let with = |held_by_b: u32| {
        let more = format!(
            "
services: {{shop-rw: [shop-b-0], shop-a: [shop-a-0], shop-b: [shop-b-0]}}
instances:
  shop-a-0: {{exited: 5, role: double_master, epoch: 1, members: [1, 2, 3], peer: shop-hub-0, holds: {{1: 90}}}}
  shop-a-1: {{role: replica, epoch: 1, members: [1, 2, 3], follows: shop-a-0, link: connecting, holds: {{1: 90}}}}
  shop-b-0: {{role: double_master, epoch: 1, members: [1, 2, 3], peer: shop-hub-0, holds: {{1: {held_by_b}}}}}
  shop-hub-0: {{role: double_master, epoch: 1, members: [1, 2, 3], peers: [shop-a-0, shop-b-0], holds: {{1: 90}}}}
"
        );
        cluster("{name: a}, {name: b, replicas: 0}", &more)
    };
    let (complete, behind) = (with(90), with(89));
    assert!(
        complete.contains("service shop-a -> shop-b-0"),
        "{complete}"
    );
    assert!(complete.contains("(`transfer` in pika_hub)"), "{complete}");
    assert!(behind.contains("service shop-a -> shop-a-0"), "{behind}");
}

#[test]
fn a_member_without_replicas_is_served_by_the_next_one() {
    let more = RUNNING
        .replace("MEMBERS", "[1, 2, 3]")
        .replace("shop-a-0: {", "shop-a-0: {exited: 5, ")
        + "  shop-hub-0: {role: double_master, epoch: 1, members: [1, 2, 3], peers: [shop-a-0, shop-b-0]}";
    let plan = cluster(AB, &more);
    assert!(plan.contains("service shop-a -> shop-b-0"), "{plan}");
}
