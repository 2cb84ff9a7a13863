//! A `SingleMaster` survives a kill and a switchover.

use tandem_e2e::cluster::deployed::usual_spec;
use tandem_e2e::cluster::single::GROUP;
use tandem_e2e::cluster::{Operator, Single, Stage};

use crate::support::SOME;

#[test]
#[ignore = "needs a cluster"]
fn a_single_master_loses_nothing_in_a_kill_and_a_switchover() {
    let stage = Stage::begin("one master").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let single = Single::start(&stage, &usual_spec()).unwrap();
    let writers = single.writers("smoke").unwrap();
    writers.wait_for_more(SOME).unwrap();

    let killed = single.master(GROUP).unwrap();
    stage.kill(&killed.name).unwrap();
    single.wait_until_served(&killed).unwrap();
    writers.wait_for_more(SOME).unwrap();

    // A request without a target would take the recent failover for its answer.
    let status = single.wait_until_ready().unwrap();
    let old = single.master(GROUP).unwrap();
    let target = status.members.iter().find(|one| one.name != old.name);
    let target = &target.unwrap().name;
    single
        .request("switchover", &format!("{GROUP}={target}"))
        .unwrap();
    assert_eq!(single.wait_until_served(&old).unwrap().name, *target);
    writers.wait_for_more(SOME).unwrap();
    single.nothing_is_lost(&writers.finish().unwrap()).unwrap();
}
