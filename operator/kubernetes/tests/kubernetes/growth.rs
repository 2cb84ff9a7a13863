//! A cluster takes over the settings, the Services and the connection Secret of a `SingleMaster`.

use k8s_openapi::ByteString;
use serde_json::{Value, json};
use tandem_api::{ShardedCluster, SingleMaster};
use tandem_kubernetes::decode::from_json;
use tandem_kubernetes::desired::Desired;
use tandem_kubernetes::objects::children::children;
use tandem_kubernetes::objects::inheritance::{Inheritance, side_of_clients};
use tandem_kubernetes::objects::meta;
use tandem_kubernetes::objects::shards::Cluster;
use tandem_kubernetes::runtime::entrances::Entrances;
use tandem_kubernetes::watch::world::World;
use tandem_plan::sharding::Sharding;
use tandem_proto::{ShardId, Side};

use crate::server::Server;

fn source(spec: &Value) -> SingleMaster {
    let mut object = SingleMaster::new("old", from_json(spec).unwrap());
    object.metadata.namespace = Some("ns".into());
    object.metadata.uid = Some("old-uid".into());
    object
}

fn cluster(template: &Value) -> Cluster {
    let spec = json!({"shards": 2, "growFrom": "old", "template": {"singleMaster": template}});
    let mut object = ShardedCluster::new("sc", from_json(&spec).unwrap());
    object.metadata.namespace = Some("ns".into());
    object.metadata.uid = Some("sc-uid".into());
    Cluster::read(&object, Sharding::of(&object).unwrap(), "image").unwrap()
}

fn encoded(text: &str) -> Value {
    json!(ByteString(text.into()))
}

#[test]
fn shards_inherit_what_the_template_does_not_state() {
    let config = json!({
        "appendfsync": "always", "lua-time-limit": "1", "maxmemory": "9gb", "databases": "2",
        "cluster-emulation": "old-rw 6379",
    });
    let old = source(&json!({
        "config": config, "auth": {"usersSecretName": "users"}, "networkPolicy": {"clients": []},
    }));
    let inheritance = Inheritance::of("old", &old.spec);
    let mut shard =
        cluster(&json!({"config": {"busy-reply-threshold": "2"}})).shard(ShardId(0), None);
    inheritance.apply(&mut shard);
    let expected = json!({
        "appendfsync": "always", "busy-reply-threshold": "2", "databases": "64", "cluster-enabled": "yes",
        "binlog-file-size": "16mb",
    });
    assert_eq!(shard["spec"]["config"], expected);
    assert_eq!(shard["spec"]["auth"]["usersSecretName"], "users");
    assert_eq!(
        shard["spec"]["networkPolicy"],
        json!({"enabled": true, "clients": []})
    );
    let metadata = from_json(&shard["metadata"]).unwrap();
    assert_eq!(Inheritance::recorded(&metadata), Some(inheritance));
}

#[test]
fn clients_of_an_exposed_service_are_external_unless_they_are_given_its_internal_name() {
    for (kind, address, side) in [
        ("ClusterIP", "", Side::Internal),
        ("LoadBalancer", "old-rw.ns.svc 6379", Side::Internal),
        ("LoadBalancer", "old-rw.shop.example 6379", Side::External),
        ("NodePort", "", Side::External),
    ] {
        let old = source(
            &json!({"services": {"rw": {"type": kind}}, "config": {"cluster-emulation": address}}),
        );
        assert_eq!(side_of_clients("old", &old.spec), side, "{address}");
    }
}

#[test]
fn only_a_cluster_with_external_access_announces_external_addresses() {
    let internal = cluster(&json!({}));
    assert_eq!(internal.announced_side(Side::External), Side::Internal);
    let exposed = cluster(&json!({"externalAccess": {"type": "NodePort"}}));
    for side in [Side::Internal, Side::External] {
        assert_eq!(exposed.announced_side(side), side);
    }
}

#[tokio::test]
async fn the_load_balancer_and_the_secret_pass_to_the_cluster() {
    let balancer = json!({
        "type": "LoadBalancer", "loadBalancerSourceRanges": ["192.0.2.0/24"], "annotations": {"internal": "yes"},
    });
    let old = source(&json!({"services": {"rw": balancer}}));
    let desired = Desired::read(&old, "image").unwrap();
    let cluster = cluster(&json!({"externalAccess": {"type": "NodePort"}}));
    let server = Server::new();
    for child in children(&desired).iter().filter(|it| it.kind == "Service") {
        server.put("services", child.name(), child.value.clone());
    }
    let data = json!({"host": encoded("sc-0-rw.ns.svc"), "password": encoded("new")});
    server.put(
        "secrets",
        "sc-0-connection",
        json!({"metadata": meta(&cluster.shared, ""), "data": data}),
    );
    server.put(
        "secrets",
        "old-connection",
        json!({"metadata": meta(&desired, "")}),
    );
    let objects = || {
        [("services", "old-rw"), ("secrets", "old-connection")]
            .map(|(plural, name)| server.get(plural, name).unwrap())
    };
    let before = objects();

    let entrances = Entrances::new(World::new(server.client()));
    let share = |side| entrances.share(&cluster, &old.metadata, side);
    share(Some(Side::External)).await.unwrap();
    for object in objects() {
        assert_eq!(object["metadata"]["ownerReferences"][1]["uid"], "sc-uid");
    }
    share(None).await.unwrap();
    assert_eq!(objects(), before);

    share(Some(Side::External)).await.unwrap();
    entrances.adopt(&cluster, "old").await.unwrap();
    for (now, then) in objects().iter().zip(&before) {
        assert_eq!(now["metadata"]["uid"], then["metadata"]["uid"]);
        assert_eq!(
            now["metadata"]["ownerReferences"],
            json!([cluster.shared.owner])
        );
        assert_eq!(now["metadata"]["labels"]["tandem.dev/resource"], "sc");
    }
    let [service, secret] = objects();
    for field in ["type", "loadBalancerSourceRanges"] {
        assert_eq!(service["spec"][field], balancer[field]);
    }
    assert_eq!(service["metadata"]["annotations"]["internal"], "yes");
    assert_eq!(service["spec"]["ports"][0]["targetPort"], 6380);
    assert_eq!(
        secret["data"],
        json!({"host": encoded("old-rw.ns.svc"), "password": encoded("new")})
    );

    entrances.keep(&cluster).await.unwrap();
    let seed = server.get("services", "sc").unwrap();
    assert_eq!(service["spec"]["selector"], seed["spec"]["selector"]);
    let own = server.get("secrets", "sc-connection").unwrap();
    assert_eq!(own["data"]["host"], encoded("sc.ns.svc"));
}
