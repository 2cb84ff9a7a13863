//! Two resources of different kinds with the same name in one namespace. The newer one waits until the name is free.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tandem_api::HubCluster;
use tandem_e2e::cluster::hub::spec_of;
use tandem_e2e::cluster::pair::{HEAL_LIMIT, NAME, usual_spec};
use tandem_e2e::cluster::{Operator, Pair, Stage, wait_until};

use crate::roll_watch::lives;
use crate::support::{SOME, start_load};

#[test]
#[ignore = "needs a cluster"]
fn a_hub_cluster_named_like_a_double_master_leaves_its_pods_alone() {
    let stage = Stage::begin("two kinds, one name").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let pair = Pair::start(&stage, &usual_spec()).unwrap();
    let clients = start_load(&pair, "names");
    let (before, epochs) = (lives(&stage), pair.status().unwrap().epochs);
    let as_before = || {
        clients.wait_for_more(SOME).unwrap();
        assert_eq!(lives(&stage), before);
        assert_eq!(pair.wait_until_ready().unwrap().epochs, epochs);
    };

    apply_hub_cluster(&stage).unwrap();
    let message = wait_until("the status names the owner of the name", HEAL_LIMIT, || {
        let status = stage.get::<HubCluster>(NAME)?.status;
        let conditions = status.context("no status yet")?.conditions;
        let mut taken = conditions.iter().filter(|one| one.kind == "NameTaken");
        let taken = taken.next().context("no condition says so")?;
        ensure!(taken.message.contains("DoubleMaster"), "{}", taken.message);
        Ok(taken.message.clone())
    });
    stage.says(message.unwrap());
    as_before();
    stage.delete::<HubCluster>(NAME, None).unwrap();
    wait_until("it is gone", HEAL_LIMIT, || {
        ensure!(stage.get::<HubCluster>(NAME).is_err(), "it is there");
        Ok(())
    })
    .unwrap();
    as_before();

    apply_hub_cluster(&stage).unwrap();
    let ledger = clients.finish().unwrap().ledger();
    pair.nothing_is_lost(&ledger).unwrap();
    drop(pair);
    wait_until("it has the name", HEAL_LIMIT, || {
        let status = stage.get::<HubCluster>(NAME)?.status;
        let status = status.context("no status yet")?;
        ensure!(status.holds("Ready"), "{}", serde_json::to_string(&status)?);
        Ok(())
    })
    .unwrap();
    let groups: BTreeSet<String> = lives(&stage)
        .into_keys()
        .filter_map(|pod| Some(pod.split('-').nth(1)?.to_owned()))
        .collect();
    assert!(groups.iter().eq(["bj", "hub", "tj"]), "{groups:?}");
}

fn apply_hub_cluster(stage: &Stage) -> Result<()> {
    let object = json!({
        "apiVersion": "tandem.dev/v1alpha1",
        "kind": "HubCluster",
        "metadata": {"name": NAME},
        "spec": spec_of(&["bj", "tj"]),
    });
    stage.apply(&object.to_string())
}
