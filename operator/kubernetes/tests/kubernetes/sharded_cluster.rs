//! The shards that a `ShardedCluster` gets, and the rules of its definition.

use serde_json::{Value, json};
use tandem_api::{ShardedCluster, SingleMaster};
use tandem_kubernetes::desired::Desired;
use tandem_kubernetes::objects::children::children;
use tandem_kubernetes::objects::shards::Cluster;
use tandem_plan::sharding::Sharding;
use tandem_proto::ShardId;
use tandem_proto::shards::Map;

use crate::cel::{validate_cel, validate_cel_update};

fn object(spec: Value) -> ShardedCluster {
    let mut object = ShardedCluster::new("sc", serde_json::from_value(spec).unwrap());
    (object.metadata.namespace, object.metadata.uid) = (Some("ns".into()), Some("u".into()));
    object
}

fn of_single(template: &Value) -> Value {
    json!({"shards": 2, "template": {"singleMaster": template}})
}

fn cluster(template: &Value) -> Cluster {
    let object = object(of_single(template));
    Cluster::read(&object, Sharding::of(&object).unwrap(), "image").unwrap()
}

#[test]
fn all_shards_use_one_secret_unless_there_is_no_password() {
    for (template, expected) in [
        (json!({}), json!({"enabled": true, "secretName": "sc-auth"})),
        (
            json!({"auth": {"secretName": "own"}}),
            json!({"enabled": true, "secretName": "own"}),
        ),
        (
            json!({"auth": {"enabled": false}}),
            json!({"enabled": false}),
        ),
    ] {
        assert_eq!(
            cluster(&template).shard(ShardId(1), None)["spec"]["auth"],
            expected
        );
    }
}

#[test]
fn the_first_shard_takes_the_backups_and_the_original_ones_restore() {
    let backup = json!({"url": "s3://new", "schedule": "@daily", "serviceAccountName": "store"});
    let cluster =
        cluster(&json!({"backup": backup, "restoreFrom": {"url": "s3://old", "backup": "id"}}));
    let map = Map::default();
    let facts = |number, map| {
        let spec = cluster.shard(number, cluster.restore_of_new(map))["spec"].take();
        json!([
            spec["backup"]["schedule"],
            spec["backup"]["serviceAccountName"],
            spec["restoreFrom"]["url"]
        ])
    };
    assert_eq!(
        facts(ShardId(0), None),
        json!(["@daily", "store", "s3://old"])
    );
    assert_eq!(facts(ShardId(1), None), json!([null, "store", "s3://old"]));
    assert_eq!(facts(ShardId(1), Some(&map)), json!([null, null, null]));
    assert_eq!(facts(ShardId(3), Some(&map)), json!([null, null, null]));
}

#[test]
fn egress_rules_let_instances_and_backups_reach_the_other_shards() {
    let template = json!({"networkPolicy": {"egress": {}}, "backup": {"url": "s3://new"}});
    let mut shard: SingleMaster =
        serde_json::from_value(cluster(&template).shard(ShardId(0), None)).unwrap();
    shard.metadata.uid = Some("v".into());
    let mut policies = children(&Desired::read(&shard, "image").unwrap());
    policies.retain(|it| it.kind == "NetworkPolicy");
    assert_eq!(policies.len(), 2);
    for policy in policies {
        let peer = &policy.value["spec"]["egress"][2]["to"][0]["podSelector"];
        assert_eq!(peer["matchLabels"]["shards.tandem.dev/cluster"], "sc");
    }
}

#[test]
fn the_rules_refuse_what_a_cluster_cannot_do() {
    let (plain, tls) = (
        json!({"shards": 2}),
        of_single(&json!({"tls": {"secretName": "t"}})),
    );
    let refusal = validate_cel(&object(json!({"shards": 65}))).unwrap_err();
    assert!(refusal.to_string().contains("lower shards"), "{refusal}");
    let change = |from: &Value, to: &Value| {
        validate_cel_update(&object(to.clone()), &object(from.clone())).map_err(|it| it.to_string())
    };
    let growing = json!({"shards": 2, "growFrom": "old"});
    assert!(
        change(&growing, &plain)
            .unwrap_err()
            .contains("cannot be removed")
    );
    assert_eq!(change(&plain, &of_single(&json!({"replicas": 1}))), Ok(()));
    let both = of_single(&json!({"tls": {"secretName": "t", "allowPlaintext": true}}));
    assert_eq!(change(&plain, &both), Ok(()));
    assert_eq!(change(&both, &tls), Ok(()));
    assert!(change(&both, &plain).is_err());
    for (to, part) in [
        (
            json!({"shards": 2, "partitions": 8}),
            "partitions can only be set",
        ),
        (
            json!({"shards": 2, "template": {"doubleMaster": {}}}),
            "kind of the shards",
        ),
        (tls, "with tls.allowPlaintext"),
    ] {
        let refusal = change(&plain, &to).unwrap_err();
        assert!(refusal.contains(part), "{refusal}");
    }
}
