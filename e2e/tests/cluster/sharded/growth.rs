//! A `SingleMaster` grows into a `ShardedCluster`, and that goes back in time.

use anyhow::ensure;
use k8s_openapi::api::core::v1::{Pod, Secret, Service};
use kube::ResourceExt as _;
use serde_json::json;
use tandem_api::condition::rfc3339;
use tandem_api::{ShardedCluster, SingleMaster};
use tandem_e2e::cluster::deployed::HEAL_LIMIT;
use tandem_e2e::cluster::{Operator, Stage, wait_until};

use super::{
    Client, apply, balanced_status, delete, password, resize, service, template,
    wait_until_balanced,
};
use crate::backup::{create_claim, wait_until_only_backups_are_left};

/// Creates the `SingleMaster` named `old`, and returns its password.
fn create_source(stage: &Stage, spec: &serde_json::Value) -> &'static str {
    let single = json!({
        "apiVersion": "tandem.dev/v1alpha1", "kind": "SingleMaster", "metadata": {"name": "old"}, "spec": spec,
    });
    stage.apply(&single.to_string()).unwrap();
    let secret: Secret = wait_until("a password", HEAL_LIMIT, || stage.get("old-auth")).unwrap();
    let bytes = secret.data.unwrap()["password"].0.clone();
    String::from_utf8(bytes).unwrap().leak()
}

#[test]
#[ignore = "needs a cluster"]
fn external_clients_are_sent_to_an_external_address_until_the_growth_is_undone() {
    let stage = Stage::begin("growth-undone").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let mut spec = template(0);
    spec["services"]["rw"] = json!({"type": "NodePort", "externalTrafficPolicy": "Local"});
    let password = create_source(&stage, &spec);
    let mut shard = template(0);
    shard["externalAccess"] = json!({"type": "NodePort"});
    let spec = json!({"shards": 1, "partitions": 2, "growFrom": "old", "template": {"singleMaster": shard}});
    apply(&stage, &spec).unwrap();
    wait_until_balanced(&stage).unwrap();

    let old = service(&stage, "old-rw")
        .unwrap()
        .with_password(Some(password));
    let status = stage.get::<SingleMaster>("sc-0").unwrap().status.unwrap();
    let host = &status.members[0].external_address.as_ref().unwrap().host;
    old.refuses(&["GET", "k"], host).unwrap();
    let nodes: String = old.ask(&["CLUSTER", "NODES"]).unwrap();
    assert!(nodes.contains(host), "{nodes}");

    old.ask::<()>(&["TANDEM", "HANDOVER", "UNDO"]).unwrap();
    wait_until("the status shows the undo", HEAL_LIMIT, || {
        let status = stage.get::<ShardedCluster>("sc")?.status.unwrap();
        let grown = status.conditions.iter().find(|it| it.kind == "Grown");
        ensure!(grown.is_some_and(|it| it.reason == "Undone"), "{grown:?}");
        ensure!(stage.get::<Service>("old-rw")?.owner_references().len() == 1);
        Ok(())
    })
    .unwrap();
    delete(&stage);
    old.ask::<()>(&["SET", "k", "v"]).unwrap();
}

#[test]
#[ignore = "needs a cluster"]
fn a_single_master_grows_into_three_shards_and_its_address_outlasts_it() {
    let stage = Stage::begin("growth").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let mut spec = template(2);
    spec["config"]["cluster-emulation"] = "old.example 6379".into();
    spec["config"]["hz"] = "11".into();
    spec["networkPolicy"] = json!({"clients": [{"podSelector": {}}]});
    spec["services"]["rw"] =
        json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ["192.0.2.0/24"]});
    let old_password = create_source(&stage, &spec);
    let client = Client {
        stage: &stage,
        password: old_password,
        seed: "old-rw",
        tunnels: None,
    };
    client.set_all("before");

    let shard = json!({"singleMaster": template(0)});
    let spec = json!({"shards": 3, "partitions": 6, "growFrom": "old", "template": shard});
    apply(&stage, &spec).unwrap();
    let mut count = 0;
    let status = wait_until("the cluster has grown", 2 * HEAL_LIMIT, || {
        for _ in 0..20 {
            client.expect(
                &["SET", &format!("number-{count}"), &count.to_string()],
                "OK",
            );
            count += 1;
        }
        balanced_status(&stage)
    })
    .unwrap();
    let grown = status.conditions.iter().find(|it| it.kind == "Grown");
    assert!(grown.unwrap().message.contains("without externalAccess"));
    client.set_all("after");
    let job = stage.list::<Pod>("job-name").unwrap().remove(0);
    let log = stage.log(&job.name_any()).unwrap();
    stage.says(format_args!("{count} writes; {log}"));
    assert_eq!(password(&stage).unwrap(), client.password);

    let balancer: Service = stage.get("old-rw").unwrap();
    let connection: Secret = stage.get("old-connection").unwrap();
    stage.delete::<SingleMaster>("old", None).unwrap();
    wait_until("the cluster has the Service", HEAL_LIMIT, || {
        let found: Service = stage.get("old-rw")?;
        ensure!(found.owner_references()[0].name == "sc");
        ensure!(found.uid() == balancer.uid());
        ensure!(json!(found)["spec"]["loadBalancerSourceRanges"][0] == "192.0.2.0/24");
        let found: Secret = stage.get("old-connection")?;
        ensure!(found.labels()["tandem.dev/resource"] == "sc");
        ensure!(found.data == connection.data);
        Ok(())
    })
    .unwrap();
    client.check_all("after");
    let shard: SingleMaster = stage.get("sc-2").unwrap();
    assert_eq!(shard.spec.config["hz"], "11");
    assert!(shard.spec.network_policy.clients.is_some());
    for number in 0..count {
        client.expect(&["GET", &format!("number-{number}")], &number.to_string());
    }
    delete(&stage);
}

#[test]
#[ignore = "needs a cluster"]
fn a_new_cluster_starts_from_the_moment_before_a_flush_and_a_resharding() {
    let stage = Stage::begin("shard-archive").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    create_claim(&stage);
    let mut shard = template(0);
    shard["reclaimPolicy"] = "Delete".into();
    let mut archived = shard.clone();
    archived["backup"] = json!({"claimName": "backups", "archive": true});
    resize(&stage, &archived, 1).unwrap();
    let client = Client::new(&stage, None);
    client.set_all("early");
    resize(&stage, &archived, 2).unwrap();
    client.set_all("kept");

    let master = |name: &str| {
        service(&stage, name)
            .unwrap()
            .with_password(Some(client.password))
    };
    let second = || master("sc-0-rw").ask::<(u64, u64)>(&["TIME"]).unwrap().0;
    let moment = second() + 1;
    wait_until("the moment has passed", HEAL_LIMIT, || {
        ensure!(second() > moment);
        Ok(())
    })
    .unwrap();
    for name in ["sc-0-rw", "sc-1-rw"] {
        master(name).ask::<()>(&["FLUSHALL"]).unwrap();
    }
    let after = Some(rfc3339((second() + 1) * 1000));
    wait_until("the accident is archived", 2 * HEAL_LIMIT, || {
        let period = stage
            .get::<ShardedCluster>("sc")?
            .status
            .and_then(|it| it.archive);
        ensure!(
            period.as_ref().is_some_and(|it| it.latest_at >= after),
            "{period:?}"
        );
        Ok(())
    })
    .unwrap();

    delete(&stage);
    wait_until_only_backups_are_left(&stage);
    shard["restoreFrom"] = json!({"claimName": "backups", "until": rfc3339(moment * 1000)});
    apply(
        &stage,
        &json!({"shards": 2, "partitions": 5, "template": {"singleMaster": shard}}),
    )
    .unwrap();
    wait_until_balanced(&stage).unwrap();
    Client::new(&stage, None).check_all("kept");
    delete(&stage);
}
