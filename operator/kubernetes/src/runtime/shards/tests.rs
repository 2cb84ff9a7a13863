//! Tests of the runtime of a cluster.

use futures::future::pending;
use kube::client::Body;
use tandem_api::{ShardedCluster, SingleMaster};
use tandem_operator_core::leadership::{Deposed, Leadership};
use tandem_operator_core::runtime::Runtime as _;
use tower::BoxError;

use super::*;
use crate::decode::from_json;
use crate::desired::Desired;
use crate::runtime::backend::KubernetesRuntime;

/// Returns a cluster whose credentials need no request.
fn open_cluster() -> Cluster {
    let template = json!({"singleMaster": {"auth": {"enabled": false}}});
    let spec = json!({"shards": 2, "template": template});
    let mut object = ShardedCluster::new("sc", from_json(&spec).unwrap());
    object.metadata.namespace = Some("ns".into());
    object.metadata.uid = Some("u".into());
    Cluster::read(&object, Sharding::of(&object).unwrap(), "image").unwrap()
}

#[tokio::test]
async fn the_runtimes_of_a_cluster_and_of_its_shard_follow_the_leadership() {
    let silent = tower::service_fn(|_: hyper::Request<Body>| {
        pending::<Result<hyper::Response<Body>, BoxError>>()
    });
    let leadership = Leadership::default();
    let world = World::with_leadership(kube::Client::new(silent, "ns"), leadership.clone());
    let cluster = Arc::new(open_cluster());
    let of_cluster = KubernetesShards::new(
        Arc::clone(&world),
        Arc::new(Shards::new()),
        watch::channel(Arc::clone(&cluster)).1,
        watch::Sender::default(),
        Announcer::channel().0,
    );
    let mut shard: SingleMaster = from_json(&cluster.shard(ShardId(0), None)).unwrap();
    shard.metadata.uid = Some("v".into());
    let desired = Desired::read(&shard, "image").unwrap();
    let of_shard = KubernetesRuntime::new(world, desired, Arc::default(), Arc::default());
    let accesses = [
        of_cluster.access(&cluster).await.unwrap(),
        of_shard.access(),
    ];

    leadership.end();
    for access in accesses {
        assert_eq!(access.leadership.confirm().await, Err(Deposed));
    }
}
