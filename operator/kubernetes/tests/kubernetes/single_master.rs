//! A `SingleMaster` from its specification to its objects, and their adoption by a `DoubleMaster`.

use serde_json::{Value, json};
use tandem_api::{SingleMaster, labels};
use tandem_kubernetes::desired::Desired;
use tandem_kubernetes::objects::children;

use super::adoption::objects as all_objects;
use super::operating::{operate_until, resource};
use super::server::Server;
use super::{revision, secrets};
use crate::cel::validate_cel;

fn object(spec: Value) -> SingleMaster {
    let mut object = SingleMaster::new("dm", serde_json::from_value(spec).unwrap());
    object.metadata.uid = Some("u".into());
    object
}

fn desired(spec: Value) -> Desired {
    Desired::read(&object(spec), "tandem:operator").unwrap()
}

/// Returns the name of each disruption budget, and how many of its pods must stay.
fn budgets(desired: &Desired) -> Vec<String> {
    let all = children::children(desired).into_iter();
    all.filter(|child| child.kind == "PodDisruptionBudget")
        .map(|child| format!("{} {}", child.name(), child.value["spec"]["minAvailable"]))
        .collect()
}

/// Returns a server on which an operator has created all objects of a `SingleMaster` called `dm`.
async fn deployed() -> Server {
    let server = Server::new();
    let mut single = resource(&json!({"networkPolicy": {"clients": []}}));
    single["kind"] = json!("SingleMaster");
    server.put("singlemasters", "dm", single);
    let is_complete = |it: &Server| {
        let plurals = [
            "secrets",
            "services",
            "poddisruptionbudgets",
            "networkpolicies",
        ];
        it.names("pods") == ["dm-a-0", "dm-a-1", "dm-a-2"]
            && plurals.map(|plural| it.names(plural).len()) == [3, 4, 2, 1]
            && it.get("singlemasters", "dm").unwrap()["status"]["syncMode"] == "Quorum"
    };
    operate_until(&server, "all objects", is_complete).await;
    server
}

#[test]
fn the_definition_refuses_a_mode_or_acknowledgements_without_enough_replicas() {
    for (sync, message) in [
        (json!({"mode": "Quorum"}), "Quorum needs a replica"),
        (json!({"durableAcks": 1}), "every write would be refused"),
    ] {
        let check =
            |replicas: u8| validate_cel(&object(json!({"replicas": replicas, "sync": sync})));
        let refused = check(0).unwrap_err().to_string();
        assert!(refused.contains(message), "{refused}");
        assert!(check(1).is_ok());
    }
}

#[test]
fn a_drain_evicts_one_replica_of_a_quorum_group_at_a_time() {
    assert_eq!(
        budgets(&desired(json!({}))),
        ["dm-primary 1", "dm-a-replica 1"]
    );
    assert_eq!(
        budgets(&desired(json!({"replicas": 4}))),
        ["dm-primary 1", "dm-a-replica 3"]
    );
    assert_eq!(budgets(&desired(json!({"replicas": 0}))), ["dm-primary 0"]);
    let pair = super::desired(&json!({"replicasPerMaster": 2, "sync": {"mode": "Quorum"}}));
    assert_eq!(
        budgets(&pair),
        ["dm-primary 2", "dm-a-replica 1", "dm-b-replica 1"]
    );
    let all = children::children(&pair);
    let of_b = all
        .iter()
        .find(|child| child.name() == "dm-b-replica")
        .unwrap();
    assert_eq!(
        of_b.value["spec"]["selector"]["matchLabels"][labels::SLOT],
        "b"
    );
}

#[test]
fn sentinel_is_on_only_for_a_single_master_by_default_and_is_part_of_the_revision() {
    let single = |spec: Value| revision(&desired(spec));
    let pair = |spec: Value| revision(&super::desired(&spec));
    let (on, off) = (
        json!({"sentinel": {"enabled": true}}),
        json!({"sentinel": {"enabled": false}}),
    );
    assert_eq!(single(json!({})), pair(on));
    assert_eq!(single(off), pair(json!({})));
    assert_ne!(single(json!({})), pair(json!({})));
}

#[tokio::test]
async fn sentinel_clients_reach_every_ready_instance() {
    let server = deployed().await;
    assert_eq!(
        server.names("services"),
        ["dm", "dm-ro", "dm-rw", "dm-sentinel"]
    );
    let service = &server.get("services", "dm-sentinel").unwrap()["spec"];
    assert_eq!(service["ports"][0]["targetPort"], 26379);
    assert_eq!(service["publishNotReadyAddresses"], false);
    let pod = server.get("pods", "dm-a-2").unwrap();
    for (label, value) in service["selector"].as_object().unwrap() {
        assert_eq!(pod["metadata"]["labels"][label], *value);
    }
    let arguments = pod["spec"]["containers"][0]["args"].to_string();
    let wanted = r#""--sentinel-port","26379","--sentinel-master-name","mymaster""#;
    assert!(arguments.contains(wanted), "{arguments}");
    let policy = server.get("networkpolicies", "dm").unwrap();
    assert!(policy["spec"]["ingress"][0].to_string().contains("26379"));
    let nodes = secrets::value(&server, "dm-connection", "sentinel.nodes").unwrap();
    let hosts: Vec<&str> = nodes
        .split(',')
        .filter_map(|it| it.split('.').next())
        .collect();
    assert_eq!(hosts, ["dm-a-0", "dm-a-1", "dm-a-2"]);
}

#[test]
fn external_access_needs_a_password_and_gives_each_instance_a_service() {
    let access = json!({"type": "LoadBalancer", "annotations": {"a": "{instance}.example"}});
    let open = object(json!({"externalAccess": access, "auth": {"enabled": false}}));
    let refusals = [
        validate_cel(&open).unwrap_err().to_string(),
        tandem_operator_core::error::chain(&Desired::read(&open, "").unwrap_err()),
    ];
    assert!(
        refusals.iter().all(|it| it.contains("needs a password")),
        "{refusals:?}"
    );

    let twice = json!({"type": "ClusterIP", "addresses": {"dm-a-0": {"host": "h"}, "dm-a-1": {"host": "h"}}});
    let refusal =
        Desired::read(&object(json!({"externalAccess": twice, "auth": {}})), "").unwrap_err();
    assert!(
        tandem_operator_core::error::chain(&refusal)
            .contains("gives dm-a-1 the address of another")
    );

    let spec = json!({"externalAccess": access, "auth": {}, "networkPolicy": {"egress": {}}});
    let all = children::children(&desired(spec));
    let service = &all.iter().find(|it| it.name() == "dm-a-2").unwrap().value;
    assert_eq!(service["metadata"]["annotations"]["a"], "dm-a-2.example");
    assert_eq!(service["spec"]["type"], "LoadBalancer");
    assert_eq!(service["spec"]["selector"]["tandem.dev/pod"], "dm-a-2");
    let policy = all.iter().find(|it| it.kind == "NetworkPolicy").unwrap();
    assert!(
        policy.value["spec"]["egress"][0]
            .to_string()
            .contains("5380")
    );
    for port in service["spec"]["ports"].as_array().unwrap() {
        let open = policy.value["spec"]["ingress"][0]["ports"]
            .as_array()
            .unwrap();
        assert!(
            open.iter().any(|it| it["port"] == port["targetPort"]),
            "{port}"
        );
    }
}

#[tokio::test]
async fn a_double_master_adopts_the_objects_that_were_handed_to_it() {
    let server = deployed().await;
    server.delete("singlemasters", "dm");
    let before = all_objects(&server);
    let handed = json!({"ownerReferences": null, "annotations": {labels::KIND: "DoubleMaster"}});
    for (plural, name, _) in &before {
        server.change(plural, name, &json!({ "metadata": handed }));
    }
    let spec = json!({"replicasPerMaster": 2, "sync": {"mode": "Quorum"}, "sentinel": {"enabled": true},
        "networkPolicy": {"clients": []}});
    server.put("doublemasters", "dm", resource(&spec));
    let has_grown = |it: &Server| {
        let owner = &it.get("pods", "dm-a-0").unwrap()["metadata"]["ownerReferences"][0];
        it.names("pods").len() == 6 && owner["kind"] == "DoubleMaster"
    };
    operate_until(&server, "both slots", has_grown).await;
    for (plural, name, old) in &before {
        let now = server.get(plural, name).unwrap();
        assert_eq!(now["metadata"]["uid"], old["metadata"]["uid"], "{name}");
    }
    let server_id = |pod: &str| {
        let volume = server.get("persistentvolumeclaims", &format!("data-{pod}"));
        volume.unwrap()["metadata"]["annotations"][labels::SERVER_ID].clone()
    };
    assert_ne!(server_id("dm-a-0"), server_id("dm-b-0"));
}
