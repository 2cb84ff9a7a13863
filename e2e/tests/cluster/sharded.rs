//! A `ShardedCluster` grows, shrinks, and is created again on its volumes.

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret, Service};
use serde_json::{Value, json};
use tandem_api::sharded_cluster::ShardedClusterStatus;
use tandem_api::{ConditionStatus, ShardedCluster, SingleMaster};
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::{Operator, Stage, wait_until};
use tandem_e2e::story::Instance;

const KEYS: u32 = 100;

pub(crate) fn apply(stage: &Stage, spec: &Value) -> Result<()> {
    let object = json!({
        "apiVersion": "tandem.dev/v1alpha1", "kind": "ShardedCluster", "metadata": {"name": "sc"}, "spec": spec,
    });
    stage.apply(&object.to_string())
}

pub(crate) fn wait_until_balanced(stage: &Stage) -> Result<ShardedClusterStatus> {
    wait_until("the cluster is ready and balanced", HEAL_LIMIT, || {
        let found: ShardedCluster = stage.get("sc")?;
        let status = found.status.context("no status")?;
        let holds = status
            .conditions
            .iter()
            .all(|it| it.status == ConditionStatus::True);
        let is_current = Some(status.observed_generation) == found.metadata.generation;
        ensure!(holds && is_current, "{status:?}");
        Ok(status)
    })
}

fn resize(stage: &Stage, shards: usize) -> Result<()> {
    let mut template = usual_spec();
    (template["auth"], template["replicas"]) = (json!({}), json!(1));
    apply(
        stage,
        &json!({"shards": shards, "partitions": 6, "template": {"singleMaster": template}}),
    )?;
    ensure!(wait_until_balanced(stage)?.shards.len() == shards);
    stage.says(format_args!("balanced with {shards} shards"));
    Ok(())
}

fn password(stage: &Stage) -> Result<String> {
    let data = stage.get::<Secret>("sc-auth")?.data.context("no data")?;
    Ok(String::from_utf8(data["password"].0.clone())?)
}

/// Sends a command to the Service of the cluster, and follows redirections. The test has no cluster DNS.
fn ask(stage: &Stage, password: &'static str, words: &[&str]) -> Result<String> {
    let mut service = "sc".to_string();
    wait_until("a shard answers", HEAL_LIMIT, || {
        let spec = stage.get::<Service>(&service)?.spec;
        let host = spec.and_then(|it| it.cluster_ip).context("no address")?;
        let instance = Instance::on(host.parse()?, 6379).with_password(Some(password));
        instance.ask(words).inspect_err(|error| {
            let error = error.downcast_ref::<redis::RedisError>();
            if let Some((address, _)) = error.and_then(redis::RedisError::redirect_node) {
                service = address.split('.').next().unwrap_or_default().into();
            }
        })
    })
}

#[test]
#[ignore = "needs a cluster"]
fn a_sharded_cluster_keeps_its_keys_through_growing_shrinking_and_recreation() {
    let stage = Stage::begin("shards").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    resize(&stage, 2).unwrap();
    let secret: &'static str = password(&stage).unwrap().leak();
    let keys = || (0..KEYS).map(|number| format!("key-{number}"));
    for key in keys() {
        ask(&stage, secret, &["SET", &key, &key]).unwrap();
    }
    let has_all_keys = || {
        for key in keys() {
            assert_eq!(ask(&stage, secret, &["GET", &key]).unwrap(), key);
        }
    };

    stage.delete::<ConfigMap>("sc-map", None).unwrap();
    stage.delete::<Secret>("sc-auth", None).unwrap();
    resize(&stage, 3).unwrap();
    assert_eq!(password(&stage).unwrap(), secret);
    has_all_keys();
    let text = stage.kubectl_tandem_says(&["explain", "sc"]).unwrap();
    assert!(
        text.contains("sc-2-rw.") && text.contains("MoveCompleted"),
        "{text}"
    );
    let refused = stage.kubectl_tandem(&["digest", "sc"]).unwrap().stderr;
    assert!(String::from_utf8_lossy(&refused).contains("such as sc-0"));

    resize(&stage, 2).unwrap();
    assert_eq!(stage.list::<SingleMaster>("").unwrap().len(), 2);
    has_all_keys();

    let delete = || {
        stage.delete::<ShardedCluster>("sc", None).unwrap();
        let gone = wait_until("the pods are gone", HEAL_LIMIT, || {
            let pods = stage.list::<Pod>("shards.tandem.dev/cluster")?;
            ensure!(pods.is_empty(), "{} are left", pods.len());
            Ok(())
        });
        gone.unwrap();
    };
    delete();
    resize(&stage, 3).unwrap();
    has_all_keys();
    delete();
}
