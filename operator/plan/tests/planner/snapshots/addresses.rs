//! Instances that know less, or more, about addresses than the operator.

use super::inspect::steps;
use super::pair::world;

#[test]
fn only_an_instance_that_lacks_an_address_is_given_it() {
    let lost = ", neighbours: {dm-a-1: {host: old, port: 7012}}";
    let informed = ", neighbours: {dm-a-0: {host: h, port: 7011}}";
    let plan = world("", [lost, informed, "", ""]);
    assert_eq!(steps(&plan), ["meet dm-a-0: dm-a-1"]);
}

#[test]
fn a_link_that_works_at_another_address_is_left_alone() {
    let working = ", link_host: new";
    assert_eq!(steps(&world("", ["", working, working, ""])), [""; 0]);
    let broken = ", link_host: new, link: connecting";
    assert_eq!(
        steps(&world("", ["", broken, broken, ""])),
        [
            "follow dm-a-1 -> dm-a-0 epoch 1",
            "peer dm-b-0 -> dm-a-0 server id 1"
        ]
    );
}
