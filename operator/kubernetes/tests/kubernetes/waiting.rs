//! Tools that wait with kstatus, as Helm 4 and Flux do, can tell that a specification is not in effect yet.

use kube::CustomResourceExt;
use serde_json::{Value, json};
use tandem_api::{DoubleMaster, Duplication, HubCluster, ShardedCluster, SingleMaster, crds};

use super::operating::{resource, with_operator};
use super::server::Server;

fn default_status<K: CustomResourceExt>() -> Value {
    let (_, definition) = crds::definition::<K>().unwrap();
    let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    schema["properties"]["status"]["default"].clone()
}

#[test]
fn a_new_resource_has_a_status_that_describes_no_generation() {
    for default in [
        default_status::<DoubleMaster>(),
        default_status::<Duplication>(),
        default_status::<HubCluster>(),
        default_status::<ShardedCluster>(),
        default_status::<SingleMaster>(),
    ] {
        assert_eq!(default, json!({"observedGeneration": 0}));
    }
}

#[tokio::test]
async fn the_first_status_of_a_generation_says_that_it_is_not_in_effect() {
    let server = Server::new();
    let mut object = resource(&json!({}));
    object["status"] = json!({"observedGeneration": 0});
    server.put("doublemasters", "dm", object);
    let status = |it: &Server| it.get("doublemasters", "dm").unwrap()["status"].clone();
    with_operator(&server, async |_| {
        let is_observed = |it: &Server| status(it)["observedGeneration"] == 1;
        server.wait("a status", is_observed).await;
    })
    .await;
    let status = status(&server);
    let mut conditions = status["conditions"].as_array().unwrap().iter();
    let is_reconciling = conditions.any(|it| it["type"] == "Reconciling" && it["status"] == "True");
    assert!(is_reconciling, "{status}");
}
