//! A node is lost for good, and later one is free again. Nobody types a command for Tandem.

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim, Pod};
use kube::Api;
use kube::api::DeleteParams;
use serde_json::json;
use tandem_api::{FleetStatus, SingleMaster};
use tandem_e2e::cluster::clients::pace;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::single::Single;
use tandem_e2e::cluster::{Operator, Stage, pod_address, wait_until};
use tandem_e2e::history::tag_of;
use tandem_e2e::story::{Instance, Writers};

use super::sharded::{apply, service, wait_until_balanced};
use super::support::SOME;

fn status_of(stage: &Stage, name: &str) -> Result<FleetStatus> {
    stage.get::<SingleMaster>(name)?.status.context("no status")
}

/// Waits until all resources are ready, with this reason for `Redundant`.
fn wait_for_redundancy(stage: &Stage, names: &[&str], reason: &str) {
    let has_it = |name: &&str| {
        let status = status_of(stage, name)?;
        let found = status.condition("Redundant").context("no condition")?;
        ensure!(
            status.holds("Ready") && found.reason == reason,
            "{name}: {:?} {:?}",
            status.conditions,
            status.waits_for
        );
        Ok(())
    };
    wait_until(reason, 2 * HEAL_LIMIT, || names.iter().try_for_each(has_it)).unwrap();
    stage.says(format_args!("ready, with {reason}"));
}

/// Loses the node of the first primary under load. Each resource comes with the start of its keys.
fn lose_a_node(stage: &Stage, resources: &[(&str, String)], is_deleted: bool) {
    let names: Vec<&str> = resources.iter().map(|(name, _)| *name).collect();
    wait_for_redundancy(stage, &names, "ReplicasStream");
    let start = |(name, tag): &(&str, String)| {
        Writers::start(
            tag,
            &[service(stage, &format!("{name}-rw")).unwrap()],
            2,
            pace(),
        )
    };
    let writers: Vec<Writers> = resources.iter().map(start).collect();
    let progress = || {
        for one in &writers {
            one.wait_for_more(SOME).unwrap();
        }
    };
    progress();

    let before = status_of(stage, names[0]).unwrap();
    let lost = before.member(&before.writers).unwrap();
    let node = lost.node.as_ref().unwrap();
    stage.kill_node(node).unwrap();
    if is_deleted {
        let nodes: Api<Node> = Api::all(stage.cluster().client());
        stage
            .cluster()
            .run(nodes.delete(node, &DeleteParams::default()))
            .unwrap();
    }
    wait_for_redundancy(stage, &names, "SharedNode");
    progress();
    let claim = lost.volume.as_ref().unwrap();
    assert_eq!(
        status_of(stage, names[0]).unwrap().unused_volumes,
        [claim.as_str()]
    );
    stage.get::<PersistentVolumeClaim>(claim).unwrap();

    stage.start_node(node).unwrap();
    wait_for_redundancy(stage, &names, "ReplicasStream");
    progress();
    for (name, writers) in names.iter().zip(writers) {
        let ledger = writers.finish().unwrap();
        let primary: Pod = stage.get(&status_of(stage, name).unwrap().writers).unwrap();
        ledger
            .check(Instance::on(pod_address(&primary).unwrap(), 6379))
            .unwrap();
    }
}

#[test]
#[ignore = "needs a cluster"]
fn a_single_master_replaces_the_instance_of_a_deleted_node_and_spreads_again() {
    let stage = Stage::begin("deleted node").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let mut spec = usual_spec();
    spec["failover"]["spreadDelayMs"] = json!(1000);
    let _single = Single::start(&stage, &spec).unwrap();
    lose_a_node(&stage, &[("dm", String::new())], true);
}

#[test]
#[ignore = "needs a cluster"]
fn shards_replace_the_instances_of_a_node_that_stays_away_and_spread_again() {
    let stage = Stage::begin("silent node").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let mut template = usual_spec();
    template["failover"]["spreadDelayMs"] = json!(1000);
    template["failover"]["replaceLostAfterMs"] = json!(5000);
    apply(
        &stage,
        &json!({"shards": 2, "partitions": 2, "template": {"singleMaster": template}}),
    )
    .unwrap();
    wait_until_balanced(&stage).unwrap();
    lose_a_node(
        &stage,
        &[("sc-0", tag_of(0, 2)), ("sc-1", tag_of(1, 2))],
        false,
    );
}
