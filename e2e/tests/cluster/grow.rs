//! The way from a `SingleMaster` to two masters, as the manual describes it.

use std::fmt::Debug;

use anyhow::Result;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{
    ConfigMap, PersistentVolumeClaim, Pod, Secret, Service, ServiceAccount,
};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::{Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::json;
use tandem_api::labels;
use tandem_e2e::cluster::pair::{NAME, usual_spec};
use tandem_e2e::cluster::{Operator, Pair, Single, Stage};

use crate::support::SOME;

#[test]
#[ignore = "needs a cluster"]
fn a_single_master_becomes_a_pair_without_a_restart_or_a_lost_reply() {
    let stage = Stage::begin("from one master to two").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let single = Single::start(&stage, &usual_spec()).unwrap();
    let writers = single.writers("grow").unwrap();
    writers.wait_for_more(SOME).unwrap();
    let before = single.master("a").unwrap();

    single.orphan().unwrap();
    cut_over(&stage).unwrap();
    let mut spec = usual_spec();
    spec["replicasPerMaster"] = json!(2);
    spec["sync"] = json!({"mode": "Quorum"});
    spec["sentinel"] = json!({"enabled": true});
    let pair = Pair::start(&stage, &spec).unwrap();
    writers.wait_for_more(SOME).unwrap();

    let ledger = writers.finish().unwrap();
    stage.says(format_args!("longest gap: {:?}", ledger.longest_gap()));
    assert_eq!(ledger.unanswered(), 0);
    assert_eq!(pair.writer().unwrap().incarnation, before.incarnation);
    pair.nothing_is_lost(&ledger).unwrap();
}

/// Marks the objects of the `SingleMaster` as those of a `DoubleMaster`.
fn cut_over(stage: &Stage) -> Result<()> {
    annotate::<Pod>(stage)?;
    annotate::<Service>(stage)?;
    annotate::<PersistentVolumeClaim>(stage)?;
    annotate::<Secret>(stage)?;
    annotate::<ConfigMap>(stage)?;
    annotate::<ServiceAccount>(stage)?;
    annotate::<Lease>(stage)?;
    annotate::<PodDisruptionBudget>(stage)?;
    annotate::<NetworkPolicy>(stage)
}

fn annotate<K>(stage: &Stage) -> Result<()>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + Debug
        + DeserializeOwned,
{
    let change = json!({"metadata": {"annotations": {labels::KIND: "DoubleMaster"}}});
    for object in stage.list::<K>(&format!("{}={NAME}", labels::RESOURCE))? {
        stage.change::<K>(&object.name_any(), &change)?;
    }
    Ok(())
}
