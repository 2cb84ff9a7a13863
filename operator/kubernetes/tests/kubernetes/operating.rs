//! The whole operator against the in-memory API server: secrets of resources, and the loss of the leader Lease.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tandem_api::{DoubleMaster, SingleMaster, labels};
use tandem_kubernetes::controller::{
    Candidate, Dispatch, Metrics, Shared, dispatch, manage, watch_duplications,
    watch_sharded_clusters,
};
use tandem_kubernetes::desired::Desired;
use tandem_kubernetes::watch::world::World;
use tandem_operator_core::resource::kinds;

use super::server::Server;
use super::{object, pod_of, scope};

/// Runs an operator until `story` is over.
pub(crate) async fn with_operator<T>(server: &Server, story: impl AsyncFnOnce(&Metrics) -> T) -> T {
    let (world, scope) = (World::new(server.client()), scope());
    let mut watching = world.watch(&scope);
    for kind in kinds::resources() {
        watching.check_resources(&world, &scope, &kind);
    }
    let metrics = Arc::new(Metrics::new());
    let shared = Shared::new(world, "image".into(), Arc::clone(&metrics), None);
    let candidate = Candidate::new(server.client(), "ns", "leader".into(), None, None);
    let kinds: [Dispatch; 4] = [
        |shared, scope| Box::pin(dispatch::<SingleMaster>(shared, scope)),
        |shared, scope| Box::pin(dispatch::<DoubleMaster>(shared, scope)),
        |shared, scope| Box::pin(watch_duplications(shared, scope)),
        |shared, scope| Box::pin(watch_sharded_clusters(shared, scope)),
    ];
    let outcome = tokio::select! {
        () = Box::pin(manage(Some(&candidate), &shared, &scope, &kinds)) => panic!("the operator has ended"),
        outcome = story(&metrics) => outcome,
    };
    // Spare the next operator the wait for its expiry.
    server.delete("leases", "leader");
    outcome
}

/// Runs an operator until `holds` is true.
pub(crate) async fn operate_until(server: &Server, what: &str, holds: impl Fn(&Server) -> bool) {
    with_operator(server, async |_| server.wait(what, holds).await).await;
}

/// Returns a resource with secrets, as JSON that need not be valid.
pub(crate) fn resource(spec: &Value) -> Value {
    json!({"apiVersion": "tandem.dev/v1alpha1", "kind": "DoubleMaster", "spec": spec,
        "metadata": {"generation": 1, "annotations": {labels::SECURED: "true"}}})
}

/// Returns the reason and message of the condition `Ready` of an object, or `""`.
pub(crate) fn readiness(server: &Server, plural: &str, name: &str) -> String {
    let object = server.get(plural, name).unwrap();
    let mut conditions = object["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten();
    let ready = conditions.find(|condition| condition["type"] == "Ready");
    let text = |ready: &Value, field: &str| ready[field].as_str().unwrap().to_string();
    let both = |ready| format!("{}: {}", text(ready, "reason"), text(ready, "message"));
    ready.map_or_default(both)
}

/// Returns a pod of the resource `dm`, with or without secrets.
fn own_pod(is_secured: bool) -> Value {
    let mut resource = object(&json!({}));
    resource.metadata.annotations = Some([(labels::SECURED.into(), is_secured.to_string())].into());
    let desired = Desired::read(&resource, "image").unwrap();
    pod_of(&desired, "dm-a-0")
}

/// Returns the value of the `secured` annotation that the operator gives a resource whose only object is `left`.
async fn decision(plural: &str, name: &str, left: Value) -> Value {
    let server = Server::new();
    server.put(plural, name, left);
    server.put("doublemasters", "dm", json!(object(&json!({}))));
    let annotation = |server: &Server| {
        let resource = server.get("doublemasters", "dm").unwrap();
        resource["metadata"]["annotations"][labels::SECURED].clone()
    };
    let is_decided = |server: &Server| !annotation(server).is_null();
    operate_until(&server, "a decision", is_decided).await;
    annotation(&server)
}

#[tokio::test]
async fn only_its_own_pods_without_secrets_keep_a_resource_open() {
    assert_eq!(decision("pods", "dm-a-0", own_pod(false)).await, "false");

    let mut orphan = own_pod(false);
    orphan["metadata"]["ownerReferences"] = json!([]);
    orphan["metadata"]["annotations"][labels::OWNER] = json!("deleted");
    assert_eq!(decision("pods", "dm-a-0", orphan).await, "false");

    let lease = json!({"metadata": own_pod(true)["metadata"], "spec": {}});
    let hibernated = decision("leases", "dm-a", lease).await;
    assert_eq!(hibernated, "true", "hibernated and replaced");

    let mut stripped = own_pod(true);
    stripped["metadata"]["annotations"] = json!({});
    let stripped = decision("pods", "dm-a-0", stripped).await;
    assert_eq!(stripped, "true", "the pod has lost its annotations, too");

    let mut former = own_pod(false);
    former["metadata"]["annotations"] = json!({});
    former["metadata"]["ownerReferences"][0]["uid"] = json!("deleted");
    let former = decision("pods", "dm-a-0", former).await;
    assert_eq!(former, "true", "the pod of a deleted resource");
}

#[tokio::test]
async fn an_operator_that_loses_the_lease_stands_by_and_leads_again() {
    let server = Server::new();
    server.put("doublemasters", "dm", json!(object(&json!({}))));
    let has_service = |server: &Server| server.get("services", "dm-rw").is_some();
    let give_lease = |holder: Value| {
        let change = json!({"spec": {"holderIdentity": holder}});
        server.change("leases", "leader", &change);
    };
    with_operator(&server, async |metrics| {
        server.wait("it manages the resource", has_service).await;
        give_lease(json!("another"));
        let stands_by = |_: &Server| metrics.encode().contains("leader 0");
        server.wait("it stands by", stands_by).await;
        assert!(
            !metrics.encode().contains("\"dm\""),
            "metrics of the resource"
        );
        server.delete("services", "dm-rw");
        give_lease(Value::Null);
        server.wait("it manages it again", has_service).await;
    })
    .await;
}

#[tokio::test]
async fn a_leader_that_was_replaced_during_a_stall_takes_no_step() {
    let server = Server::new();
    with_operator(&server, async |metrics| {
        let leads = |_: &Server| metrics.encode().contains("leader 1");
        server.wait("it leads", leads).await;
        // The operator runs on this thread, so this is its stall. It ends before the next renewal is due.
        std::thread::sleep(Duration::from_millis(1500));
        let change = json!({"spec": {"holderIdentity": "another"}});
        server.change("leases", "leader", &change);
        server.put("doublemasters", "dm", resource(&json!({})));
        server.wait("it stands by", |server| !leads(server)).await;
    })
    .await;
    assert!(server.names("persistentvolumeclaims").is_empty());
    assert!(server.names("pods").is_empty());
}

#[tokio::test]
async fn a_status_that_a_former_leader_writes_late_is_corrected() {
    let server = Server::new();
    // Nothing runs for an invalid cluster, so its status has no other reason to change.
    let cluster = json!({"apiVersion": "tandem.dev/v1alpha1", "kind": "ShardedCluster",
        "metadata": {"generation": 1}, "spec": {"shards": 0}});
    server.put("shardedclusters", "sc", cluster);
    let is_true = |server: &Server| {
        readiness(server, "shardedclusters", "sc").starts_with("InvalidSpecification")
    };
    with_operator(&server, async |_| {
        server.wait("it writes the status", is_true).await;
        let late = json!({"status": {"conditions": []}});
        server.change("shardedclusters", "sc", &late);
        server.wait("it corrects the status", is_true).await;
    })
    .await;
}
