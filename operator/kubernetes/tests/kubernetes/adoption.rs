//! Objects that a restore or an orphaning delete has left without an owner.

use serde_json::{Value, json};

use super::operating::{operate_until, resource, with_operator};
use super::server::Server;

const PLURALS: [&str; 8] = [
    "configmaps",
    "networkpolicies",
    "persistentvolumeclaims",
    "poddisruptionbudgets",
    "pods",
    "secrets",
    "serviceaccounts",
    "services",
];

pub(crate) fn objects(server: &Server) -> Vec<(&'static str, String, Value)> {
    let of_kind = |plural| {
        let names = server.names(plural).into_iter();
        names.filter_map(move |name| Some((plural, name.clone(), server.get(plural, &name)?)))
    };
    PLURALS.into_iter().flat_map(of_kind).collect()
}

/// Returns a server with the objects of a resource that was deleted without them.
async fn orphans() -> Server {
    let server = Server::new();
    let spec = json!({"reclaimPolicy": "Delete", "replicasPerMaster": 2, "networkPolicy": {"clients": []}});
    server.put("doublemasters", "dm", resource(&spec));
    let is_complete = |it: &Server| {
        let counts = [
            "pods",
            "secrets",
            "poddisruptionbudgets",
            "services",
            "networkpolicies",
        ];
        counts.map(|plural| it.names(plural).len()) == [6, 3, 2, 5, 1]
    };
    operate_until(&server, "all objects", is_complete).await;
    server.delete("doublemasters", "dm");
    for (plural, name, _) in objects(&server) {
        server.change(
            plural,
            &name,
            &json!({"metadata": {"ownerReferences": null}}),
        );
    }
    server
}

#[tokio::test]
async fn a_new_resource_adopts_its_orphans_and_leaves_a_users_copy_alone() {
    let server = orphans().await;
    let before = objects(&server);
    let mut copy = server.get("services", "dm-rw").unwrap();
    copy["metadata"]["uid"] = json!("copy");
    server.put("services", "dm-public", copy);
    let copy = server.get("services", "dm-public");
    let spec = json!({"reclaimPolicy": "Delete", "replicasPerMaster": 2, "networkPolicy": {"enabled": false}});
    server.put("doublemasters", "dm", resource(&spec));
    let uid = server.get("doublemasters", "dm").unwrap()["metadata"]["uid"].clone();
    with_operator(&server, async |_| {
        for (plural, name, old) in &before {
            let is_settled = |it: &Server| match it.get(plural, name) {
                Some(now) => {
                    assert_eq!(now["metadata"]["uid"], old["metadata"]["uid"], "{name}");
                    *plural != "networkpolicies"
                        && now["metadata"]["ownerReferences"][0]["uid"] == uid
                }
                None => *plural == "networkpolicies",
            };
            server.wait(&format!("{plural}/{name}"), is_settled).await;
        }
    })
    .await;
    assert_eq!(server.get("services", "dm-public"), copy);
}

#[tokio::test]
async fn a_pod_from_another_namespace_is_replaced_once_its_volume_is_restored() {
    let server = orphans().await;
    let deployment = json!({"name": "TANDEM_DEPLOYMENT", "value": "original/dm"});
    let elsewhere = json!({"spec": {"containers": [{"name": "tandem", "env": [deployment]}]}});
    server.change("pods", "dm-a-0", &elsewhere);
    let meta = |it: &Server| it.get("pods", "dm-a-0").unwrap_or_default()["metadata"].clone();
    let uid = meta(&server)["uid"].clone();
    server.put("doublemasters", "dm", resource(&json!({})));
    with_operator(&server, async |_| {
        server
            .wait("it is adopted", |it| meta(it)["ownerReferences"].is_array())
            .await;
        assert_eq!(meta(&server)["uid"], uid);
        let started = json!({"name": "tandem", "containerID": "c"});
        server.change(
            "pods",
            "dm-a-0",
            &json!({"status": {"containerStatuses": [started]}}),
        );
        let is_replaced = |it: &Server| meta(it)["uid"].is_string() && meta(it)["uid"] != uid;
        server.wait("it is replaced", is_replaced).await;
    })
    .await;
}
