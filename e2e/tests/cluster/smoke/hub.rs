//! A hub loses its primary.

use std::time::Duration;

use tandem_e2e::cluster::hub::{HUB, MEMBERS, spec_of};
use tandem_e2e::cluster::{Hub, Operator, Stage};

use crate::hub::survive;

#[test]
#[ignore = "needs a cluster"]
fn a_killed_master_of_the_hub_interrupts_the_exchange_for_a_moment() {
    let stage = Stage::begin("the hub's master is killed").unwrap();
    stage.cluster().ensure_built_in().unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let hub = Hub::start(&stage, &spec_of(&MEMBERS)).unwrap();
    let before = hub.master(HUB).unwrap();
    let kill = || stage.kill(&before.name);
    let bound = Duration::from_secs(2);
    survive(&hub, "kill -9", ["tj", "sh"], bound, &before, kill, || {
        Ok(())
    })
    .unwrap();
}
