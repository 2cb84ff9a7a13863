//! Objects that cannot be decoded, and watches that fail or go silent.

use std::sync::{Arc, Mutex};

use kube::Client;
use serde_json::{Value, json};
use tandem_api::DoubleMaster;
use tandem_kubernetes::cache::store::Key;
use tandem_kubernetes::watch::decoded::Decoded;
use tandem_kubernetes::watch::world::{Scope, World};
use tandem_operator_core::resource::kinds;

use super::operating::{readiness, resource, with_operator};
use super::scope;
use super::server::Server;

fn too_skewed() -> Value {
    let spread = json!({"maxSkew": 9_999_999_999_u64, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"});
    json!({"scheduling": {"topologySpread": [spread]}})
}

fn is_managed(server: &Server, name: &str) -> bool {
    server.get("services", &format!("{name}-rw")).is_some()
}

#[tokio::test]
async fn a_resource_that_cannot_be_decoded_is_reported_and_affects_no_other() {
    let server = Server::new();
    server.put("doublemasters", "bad", resource(&too_skewed()));
    let mut odd = resource(&json!({}));
    odd["status"] = json!({"lagRecords": -1});
    odd["metadata"]["managedFields"] = json!([{"time": "9999-12-31T23:59:59Z"}]);
    server.put("doublemasters", "dm", odd);
    let spec = json!({"source": {"kind": "DoubleMaster", "name": "dm"},
        "remote": {"name": "far", "secretName": "s"}, "databases": [{"source": -1, "target": 0}]});
    server.put("duplications", "far", json!({"spec": spec}));
    let says = |plural: &'static str, name: &'static str, text: &'static str| {
        move |server: &Server| readiness(server, plural, name).starts_with(text)
    };
    let skew = "InvalidSpecification: spec.scheduling.topologySpread.0.maxSkew cannot be read: invalid value";
    with_operator(&server, async |_| {
        server
            .wait("dm is managed", |it| is_managed(it, "dm"))
            .await;
        server
            .wait("bad says why", says("doublemasters", "bad", skew))
            .await;
        let database = "InvalidSpecification: spec.databases.0.source cannot be read";
        server
            .wait("far says why", says("duplications", "far", database))
            .await;
        assert!(!is_managed(&server, "bad"));

        server.change("doublemasters", "dm", &json!({"spec": too_skewed()}));
        server
            .wait("dm says why", says("doublemasters", "dm", skew))
            .await;
        server.delete("services", "dm-rw");
        server
            .wait("dm keeps its specification", |it| is_managed(it, "dm"))
            .await;

        server.change(
            "doublemasters",
            "bad",
            &json!({"spec": {"scheduling": null}}),
        );
        server
            .wait("bad is corrected", |it| is_managed(it, "bad"))
            .await;
    })
    .await;
}

#[test]
fn a_list_survives_any_number_of_bad_values_and_any_nesting() {
    let deep = format!("{}{}", "[".repeat(500), "]".repeat(500));
    let many = vec![json!({"tolerationSeconds": "soon"}); 100];
    let specs = [
        format!(r#"{{"extras": {{"env": [{{"value": {deep}}}]}}}}"#),
        json!({"scheduling": {"tolerations": many}}).to_string(),
        "{}".into(),
    ];
    let items = specs.map(|spec| format!(r#"{{"metadata": {{"name": "dm"}}, "spec": {spec}}}"#));
    let list: Vec<Decoded<DoubleMaster>> =
        serde_json::from_str(&format!("[{}]", items.join(","))).unwrap();
    let problems: Vec<_> = list.iter().map(|one| one.problem.as_deref()).collect();
    let soon = "spec.scheduling.tolerations.0.tolerationSeconds cannot be read: invalid type: string \"soon\", expected i64";
    let nested = "a value is nested more than 64 levels deep";
    assert_eq!(problems, [Some(nested), Some(soon), None]);
}

#[tokio::test]
async fn a_built_in_object_is_seen_without_the_value_that_cannot_be_decoded() {
    let server = Server::new();
    let never = "9999-12-31T23:59:59Z";
    let labels = json!({"tandem.dev/resource": "dm", "app.kubernetes.io/managed-by": "tandem"});
    let lease = json!({"metadata": {"labels": labels}, "spec": {"holderIdentity": "dm-a-0", "renewTime": never}});
    server.put("leases", "dm-a", lease);
    let taint = json!({"key": "k", "effect": "NoExecute", "timeAdded": never});
    server.put("nodes", "n", json!({"spec": {"taints": [taint]}}));
    let world = World::new(server.client());
    let _watching = world.watch(&scope());
    let is_seen = |_: &Server| {
        let lease = world.leases.get(&Key::new("ns", "dm"), "dm-a");
        lease.is_some_and(|lease| lease.spec.as_ref().unwrap().holder_identity.is_some())
    };
    server.wait("the Lease is seen", is_seen).await;
    let is_reported = |server: &Server| {
        let mut names = server.names("events").into_iter();
        names.any(|name| {
            server.get("events", &name).is_some_and(|event| {
                let note = event["note"].as_str().unwrap();
                event["regarding"]["name"] == "dm-a" && note.starts_with("spec.renewTime cannot")
            })
        })
    };
    server.wait("an event on the Lease", is_reported).await;
    world.settled().await;
    assert!(world.node("n").flatten().is_some(), "the node is seen");
}

#[tokio::test]
async fn an_operator_that_cannot_watch_gives_up_the_lease_until_it_can() {
    for plural in ["doublemasters", "pods"] {
        let server = Server::new();
        let leads = |server: &Server| {
            let lease = server.get("leases", "leader");
            lease.is_some_and(|lease| lease["spec"]["holderIdentity"].is_string())
        };
        // Open watches would outlast the permission.
        server.refuse(move |call| (call.plural == plural && call.verb == "WATCH").then_some(403));
        with_operator(&server, async |_| {
            server.wait("it leads", leads).await;
            server.refuse(move |call| (call.plural == plural).then_some(403));
            server.wait("it gives up", |server| !leads(server)).await;
            server.refuse(|_| None);
            server.wait("it leads again", leads).await;
        })
        .await;
    }
}

#[tokio::test]
async fn a_kind_or_a_namespace_that_cannot_be_watched_does_not_stop_the_rest() {
    let server = Server::new();
    server.refuse(|call| (call.namespace == "gone" || call.plural == "hubclusters").then_some(403));
    let world = World::new(server.client());
    let namespaces = vec!["gone".into(), "ns".into()];
    let scope = Scope { namespaces };
    let mut watching = world.watch(&scope);
    for kind in kinds::resources() {
        watching.check_resources(&world, &scope, &kind);
    }
    let refused = Some("the watch of kind HubCluster fails: Forbidden");
    let is_idle = |_: &Server| world.health.problem().as_deref() == refused;
    server.wait("it has nothing else to do", is_idle).await;
    server.put("doublemasters", "dm", resource(&json!({})));
    let can_work = |_: &Server| world.health.problem().is_none();
    server.wait("it can work", can_work).await;
}

#[tokio::test]
async fn every_watch_is_short_enough_to_notice_silence() {
    let (server, watches) = (Server::new(), Arc::new(Mutex::new(Vec::new())));
    let (client, noted) = (server.client(), Arc::clone(&watches));
    let service = tower::service_fn(move |request: hyper::Request<kube::client::Body>| {
        let (client, uri) = (client.clone(), request.uri().to_string());
        noted
            .lock()
            .unwrap()
            .extend(uri.contains("watch=true").then_some(uri));
        async move { client.send(request).await }
    });
    let _watching = World::new(Client::new(service, "ns")).watch(&scope());
    server
        .wait("all watches", |_| watches.lock().unwrap().len() >= 12)
        .await;
    for uri in watches.lock().unwrap().iter() {
        assert!(uri.contains("timeoutSeconds=20&"), "{uri}");
    }
}
