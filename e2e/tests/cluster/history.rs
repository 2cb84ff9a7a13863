//! A `SingleMaster` in quorum mode is linearizable, with two operators that both lead.

use tandem_e2e::cluster::Stage;
use tandem_e2e::history::{Checker, OnCluster, Rounds};

#[test]
#[ignore = "needs a cluster and Go"]
fn quorum_mode_is_linearizable_with_two_operators() {
    let stage = Stage::begin("history").unwrap();
    let checker = Checker::build().unwrap();
    let mut runtime = OnCluster::start(&stage).unwrap();
    let say = |text: &str| stage.says(text);
    let rounds = Rounds::new(&mut runtime, &checker, &say).unwrap();
    rounds.expect_linearizable().unwrap();
}
