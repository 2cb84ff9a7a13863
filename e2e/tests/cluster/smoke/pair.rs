//! One pair survives the common failures in sequence.

use k8s_openapi::api::core::v1::Pod;
use tandem_e2e::cluster::pair::usual_spec;
use tandem_e2e::cluster::{Operator, Pair, Stage};

use crate::nodes::drain_once;
use crate::support::{replicas_of, survive, survive_kill, survive_node_loss};

#[test]
#[ignore = "needs a cluster"]
fn a_pair_survives_a_kill_a_deletion_a_switchover_a_drain_and_the_loss_of_a_node() {
    let stage = Stage::begin("the usual losses").unwrap();
    stage.cluster().ensure_built_in().unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let pair = Pair::start(&stage, &usual_spec()).unwrap();

    survive_kill(&pair, &pair.writer().unwrap());

    let deleted = pair.writer().unwrap();
    let delete = || stage.delete::<Pod>(&deleted.name, Some(0));
    survive(&pair, "pod delete", &deleted, delete, || Ok(())).unwrap();

    let asked = pair.writer().unwrap();
    // A request without a target would take a recent failover for its answer.
    let target = replicas_of(&pair, &asked.slot).unwrap().remove(0).name;
    let ask = || pair.request("switchover", &format!("{}={target}", asked.slot));
    survive(&pair, "switchover", &asked, ask, || Ok(())).unwrap();

    let drained = pair.node_of(&pair.writer().unwrap().name).unwrap();
    drain_once(&stage, &pair, &drained);

    survive_node_loss(&pair, &pair.writer().unwrap());
}
