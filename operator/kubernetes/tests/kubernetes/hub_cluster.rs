//! A `HubCluster` from its specification to its pods, alone and beside a `DoubleMaster` of the same name.

use serde_json::{Value, json};
use tandem_api::{DoubleMaster, HubCluster};
use tandem_kubernetes::controller::{Metrics, Shared, dispatch};
use tandem_kubernetes::watch::world::{Scope, World};

use super::scope;
use super::server::Server;

/// Sets up an operator for the namespace `ns`.
fn shared(server: &Server) -> (Shared, Scope, tandem_kubernetes::watch::tasks::Watching) {
    let world = World::new(server.client());
    let scope = scope();
    let watching = world.watch(&scope);
    let shared = Shared::new(world, "tandem:1".into(), Metrics::new().into(), None);
    (shared, scope, watching)
}

fn put(server: &Server, plural: &str, kind: &str, spec: &Value) {
    let object = json!({
        "apiVersion": "tandem.dev/v1alpha1",
        "kind": kind,
        "metadata": {"uid": format!("uid of the {kind}")},
        "spec": spec,
    });
    server.put(plural, "s", object);
}

fn spec() -> Value {
    json!({"members": [{"name": "east"}, {"name": "west", "replicas": 0}], "hub": {"instances": 1}})
}

#[tokio::test]
async fn each_member_has_its_instances_and_service_and_the_hub_takes_no_clients() {
    let server = Server::new();
    put(&server, "hubclusters", "HubCluster", &spec());
    let (shared, scope, _watching) = shared(&server);
    let is_deployed = |server: &Server| {
        let cluster = server.get("hubclusters", "s").unwrap_or_default();
        let groups = cluster["status"]["groups"].as_array().map_or(0, Vec::len);
        server.names("pods") == ["s-east-0", "s-east-1", "s-hub-0", "s-west-0"]
            && server.names("services") == ["s", "s-east", "s-ro", "s-rw", "s-west"]
            && groups == 3
    };
    tokio::select! {
        () = dispatch::<HubCluster>(shared, scope) => panic!("the controllers ended"),
        () = server.wait("all instances are deployed", is_deployed) => {}
    }
    let is_hub = |pod: &str| {
        let pod = server.get("pods", pod).unwrap();
        let arguments = pod["spec"]["containers"][0]["args"]
            .as_array()
            .unwrap()
            .clone();
        arguments.windows(2).any(|pair| pair == ["--hub", "yes"])
    };
    assert!(is_hub("s-hub-0") && !is_hub("s-east-0"));
    let config = server.get("configmaps", "s-config").unwrap();
    assert!(
        config["data"].to_string().contains("on-lost-place"),
        "{config}"
    );
}

#[tokio::test]
async fn a_double_master_of_the_same_name_keeps_its_objects() {
    let server = Server::new();
    put(&server, "doublemasters", "DoubleMaster", &json!({}));
    let (shared, scope, _watching) = shared(&server);
    let first = dispatch::<DoubleMaster>(shared.clone(), scope.clone());
    let second = async {
        let pods = ["s-a-0", "s-a-1", "s-b-0", "s-b-1"];
        let is_deployed =
            |server: &Server| server.names("pods") == pods && server.names("configmaps").len() == 2;
        server
            .wait("the first resource is deployed", is_deployed)
            .await;
        put(&server, "hubclusters", "HubCluster", &spec());
        let is_reported = |server: &Server| {
            let cluster = server.get("hubclusters", "s").unwrap_or_default();
            let conditions = cluster["status"]["conditions"].to_string();
            conditions.contains("belongs to DoubleMaster s")
        };
        tokio::select! {
            () = dispatch::<HubCluster>(shared, scope) => panic!("the controllers ended"),
            () = server.wait("the second resource reports the owner of the name", is_reported) => {}
        }
        assert_eq!(server.names("pods"), pods);
        assert_eq!(server.names("persistentvolumeclaims").len(), pods.len());
        let service = server.get("services", "s-rw").unwrap();
        assert_eq!(
            service["metadata"]["ownerReferences"][0]["kind"],
            "DoubleMaster"
        );
    };
    tokio::select! {
        () = first => panic!("the controllers ended"),
        () = second => {}
    }
}

/// The Duplications are never listed here, as if their definition were missing.
#[tokio::test]
async fn an_external_member_has_no_pods_and_the_hub_is_exposed() {
    let server = Server::new();
    let mut spec = spec();
    spec["members"][0]["external"] = json!({"secretName": "east"});
    spec["services"] = json!({"duplication": {"type": "LoadBalancer"}});
    super::isolation::deny_ingress(&server, &json!({}));
    put(&server, "hubclusters", "HubCluster", &spec);
    let (shared, scope, _watching) = shared(&server);
    let is_deployed = |server: &Server| {
        let cluster = server.get("hubclusters", "s").unwrap_or_default();
        server.names("pods") == ["s-hub-0", "s-west-0"]
            && server.names("services") == ["s", "s-duplication", "s-ro", "s-rw", "s-west"]
            && server.names("networkpolicies") == ["deny", "s", "s-duplication"]
            && cluster["status"]["groups"][2]["reason"]
                .to_string()
                .contains("kubectl tandem invite")
    };
    tokio::select! {
        () = dispatch::<HubCluster>(shared, scope) => panic!("the controllers ended"),
        () = server.wait("the hub waits for the member", is_deployed) => {}
    }
    let service = &server.get("services", "s-duplication").unwrap()["spec"];
    assert_eq!(service["type"], "LoadBalancer");
    assert_eq!(service["ports"][0]["targetPort"], 9379);
    let policy = server.get("networkpolicies", "s-duplication").unwrap();
    let peers = &policy["spec"]["ingress"][0]["from"];
    assert_eq!(
        peers,
        &json!([{"podSelector": policy["spec"]["podSelector"]}])
    );
}
