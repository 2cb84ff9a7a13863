//! The CEL rules of the definitions, evaluated as the API server does. Each rule has a rejected object with its
//! message, and a similar valid one.

use serde_json::{Value, json};
use tandem_api::instances::{OPERATOR_KEYS, user_keys};
use tandem_api::names::SERVICE_SUFFIXES;
use tandem_api::{DoubleMaster, Duplication, HubCluster};

use crate::cel::{validate_cel, validate_cel_update};

/// Returns an object with the defaults that the API server would add.
fn object(name: &str, spec: Value) -> DoubleMaster {
    DoubleMaster::new(name, serde_json::from_value(spec).unwrap())
}

fn created(name: &str, spec: Value) -> Result<(), String> {
    validate_cel(&object(name, spec)).map_err(|errors| errors.to_string())
}

fn changed(from: Value, to: Value) -> Result<(), String> {
    validate_cel_update(&object("dm", to), &object("dm", from)).map_err(|errors| errors.to_string())
}

#[test]
fn an_empty_specification_passes() {
    assert_eq!(created("dm", json!({})), Ok(()));
}

#[test]
fn each_rule_rejects_a_bad_object_and_accepts_a_similar_one() {
    let label = |key: &str| json!({"scheduling": {"podLabels": {key: "x"}}});
    let annotation = |key: &str| json!({"scheduling": {"podAnnotations": {key: "x"}}});
    let service = |key: &str| json!({"services": {"rw": {"labels": {key: "x"}}}});
    let probes = |hang: u64| json!({"failover": {"probeIntervalMs": 500, "hangTimeoutMs": hang}});
    let opens = |open: u64| json!({"failover": {"collectMs": 2000, "promotionTimeoutMs": open}});
    let cases = [
        (
            json!({"restoreFrom": {"backup": "1"}}),
            json!({"restoreFrom": {"backup": "1", "claimName": "backups"}}),
            "set either url",
        ),
        (
            json!({"serverIds": {"a": 3, "b": 3}}),
            json!({"serverIds": {"a": 3, "b": 4}}),
            "need different server ids",
        ),
        (
            json!({"serverIds": {"a": 2}}),
            json!({"serverIds": {"a": 3}}),
            "need different server ids",
        ),
        (
            json!({"config": {"port": "1"}}),
            json!({"config": {"maxmemory": "1gb"}}),
            "is set by the operator",
        ),
        (
            json!({"config": {"requirepass-file": "/x"}}),
            json!({"config": {"hz": "20"}}),
            "is set by the operator",
        ),
        (
            json!({"config": {"maxmemory": "1gb", "dir": "/x"}}),
            json!({"config": {"slave-priority": "5", "databases": "4"}}),
            "`dir` is set by the operator",
        ),
        (probes(900), probes(1000), "at least twice probeIntervalMs"),
        (
            opens(2599),
            opens(2600),
            "at least collectMs + hangTimeoutMs",
        ),
        (
            json!({"replicasPerMaster": 1, "sync": {"durableAcks": 2}}),
            json!({"replicasPerMaster": 2, "sync": {"durableAcks": 2}}),
            "every write would be refused",
        ),
        (
            label("tandem.dev/role"),
            label("team"),
            "are set by the operator",
        ),
        (
            label("app.kubernetes.io/name"),
            label("example.org/team"),
            "are set by the operator",
        ),
        (
            annotation("tandem.dev/epoch"),
            annotation("example.org/note"),
            "are set by the operator",
        ),
        (
            service("tandem.dev/slot"),
            service("team"),
            "are set by the operator",
        ),
    ];
    for (bad, good, message) in cases {
        let refused = created("dm", bad.clone()).expect_err(&bad.to_string());
        assert!(refused.contains(message), "{bad}: {refused}");
        assert_eq!(created("dm", good.clone()), Ok(()), "{good}");
    }
}

#[test]
fn a_name_leaves_room_for_suffixes_and_is_a_label() {
    assert_eq!(created(&"x".repeat(40), json!({})), Ok(()));
    let refused = created(&"x".repeat(41), json!({})).unwrap_err();
    assert!(refused.contains("at most 40 characters"), "{refused}");
    for bad in ["a.b", "9a"] {
        let refused = created(bad, json!({})).unwrap_err();
        assert!(refused.contains("start with a letter"), "{refused}");
    }
}

/// A cluster test shows that an existing resource with such a name can still be changed, because this evaluator treats
/// an absent `oldSelf` differently.
#[test]
fn a_name_is_not_that_of_another_resources_service() {
    for suffix in SERVICE_SUFFIXES {
        assert!(
            created(&format!("dm-{suffix}"), json!({})).is_err(),
            "{suffix}"
        );
        assert_eq!(created(&format!("dm{suffix}"), json!({})), Ok(()));
        assert_eq!(created(&format!("dm-{suffix}-x"), json!({})), Ok(()));
    }
}

#[test]
fn every_key_of_the_operator_is_refused_and_every_other_one_passes() {
    let config = |key: &str| json!({"config": {key: "1"}});
    for key in OPERATOR_KEYS {
        let refused = created("dm", config(key)).expect_err(key);
        let expected = format!("`{key}` is set by the operator");
        assert!(refused.contains(&expected), "{refused}");
    }
    for key in user_keys().chain(["appendonly", "save", "rename-command"]) {
        assert_eq!(created("dm", config(key)), Ok(()), "{key}");
    }
}

#[test]
fn settings_that_are_part_of_the_data_are_immutable() {
    let size = |size: &str| json!({"storage": {"size": size}});
    let class = |class: &str| json!({"storage": {"className": class}});
    let ids = |a: u32| json!({"serverIds": {"a": a, "b": 9}});
    let tls = |secret: &str| json!({"tls": {"secretName": secret}});
    let from = |url: &str| json!({"restoreFrom": {"url": url}});
    let cases = [
        (from("s3://a"), from("s3://b"), "restoreFrom cannot change"),
        (from("s3://a"), json!({}), "restoreFrom cannot change"),
        (json!({}), from("s3://a"), "restoreFrom cannot change"),
        (ids(1), ids(2), "server ids are part of the data"),
        (ids(1), json!({}), "restore the previous value"),
        (
            json!({}),
            ids(1),
            "only be set when the resource is created",
        ),
        (json!({"auth": {}}), json!({}), "auth cannot be removed"),
        (tls("one"), json!({}), "tls cannot be removed"),
        (json!({}), tls("one"), "with tls.allowPlaintext"),
    ];
    for (from, to, message) in cases {
        let refused = changed(from.clone(), to.clone()).expect_err(&format!("{from} -> {to}"));
        assert!(refused.contains(message), "{from} -> {to}: {refused}");
    }
    let passing = [
        (size("10Gi"), size("10Gi")),
        (size("900Mi"), size("1Gi")),
        // A failed expansion can be withdrawn; the operator compares the size with the volumes.
        (size("1Ti"), size("1000Gi")),
        (class("fast"), class("slow")),
        (json!({}), json!({"auth": {}})),
        (
            json!({"auth": {}}),
            json!({"auth": {"secretName": "other"}}),
        ),
        (ids(1), ids(1)),
        (from("s3://a"), from("s3://a")),
        (tls("one"), tls("two")),
        (
            json!({}),
            json!({"tls": {"secretName": "one", "allowPlaintext": true}}),
        ),
        (
            json!({"replicasPerMaster": 0}),
            json!({"replicasPerMaster": 5}),
        ),
    ];
    for (from, to) in passing {
        assert_eq!(changed(from.clone(), to.clone()), Ok(()), "{from} -> {to}");
    }
}

#[test]
fn auth_can_be_removed_only_if_the_resource_then_has_a_generated_password() {
    let remove = |status: Value| {
        let mut old = object("dm", json!({"auth": {"secretName": "own"}}));
        old.status = Some(serde_json::from_value(status).unwrap());
        validate_cel_update(&object("dm", json!({})), &old).map_err(|errors| errors.to_string())
    };
    assert_eq!(remove(json!({"passwordByDefault": true})), Ok(()));
    let refused = remove(json!({"observedGeneration": 1})).unwrap_err();
    assert!(refused.contains("auth cannot be removed"), "{refused}");
}

fn hub(spec: Value) -> HubCluster {
    HubCluster::new("shop", serde_json::from_value(spec).unwrap())
}

#[test]
fn the_members_of_a_hub_cluster_are_validated() {
    let members = |more: &str| {
        let more: Value = serde_json::from_str(more).unwrap();
        json!({"members": [{"name": "a", "serverId": 3}, more], "sync": {"durableAcks": 1}})
    };
    let cases = [
        (r#"{"name": "hub"}"#, "cannot be called hub"),
        (
            r#"{"name": "b", "replicas": 2, "external": {"secretName": "s"}}"#,
            "configured where it runs",
        ),
        (r#"{"name": "b", "serverId": 3}"#, "have the same serverId"),
        (
            r#"{"name": "b", "replicas": 0}"#,
            "every write to it would be refused",
        ),
    ];
    for (bad, message) in cases {
        let refused = validate_cel(&hub(members(bad))).expect_err(bad).to_string();
        assert!(refused.contains(message), "{bad}: {refused}");
    }
    let good = members(r#"{"name": "b", "serverId": 4}"#);
    assert!(validate_cel(&hub(good)).is_ok());
}

#[test]
fn the_duplication_of_a_sharded_cluster_lists_no_databases() {
    let with = |databases: Value| {
        let spec = json!({
            "source": {"kind": "ShardedCluster", "name": "sc"},
            "remote": {"name": "tj", "secretName": "s"},
            "databases": databases,
        });
        validate_cel(&Duplication::new(
            "d",
            serde_json::from_value(spec).unwrap(),
        ))
    };
    assert!(with(json!([])).is_ok());
    let refused = with(json!([{"source": 0, "target": 0}])).unwrap_err();
    assert!(
        refused.to_string().contains("remove spec.databases"),
        "{refused}"
    );
}

#[test]
fn a_duplication_keeps_its_ends_and_is_forced_only_once() {
    let with = |mut spec: Value| {
        spec["source"] = json!({"kind": "DoubleMaster", "name": "dm"});
        spec["remote"] = json!({"name": "tj", "secretName": "s"});
        Duplication::new("d", serde_json::from_value(spec).unwrap())
    };
    let before = with(json!({"writer": "bj", "force": true}));
    let twice = json!([{"source": 0, "target": 1}, {"source": 1, "target": 1}]);
    for (spec, message) in [
        (json!({"direction": "Out"}), "cannot change"),
        (json!({"direction": "Out", "writer": "bj"}), "remove writer"),
        (json!({"writer": "any"}), "write `Any`"),
        (json!({"writer": "tj", "force": true}), "force is still set"),
        (json!({"databases": twice}), "the same target"),
    ] {
        let refused = validate_cel_update(&with(spec), &before).expect_err(message);
        assert!(refused.to_string().contains(message), "{refused}");
    }
    assert!(validate_cel_update(&with(json!({"writer": "tj"})), &before).is_ok());
}
