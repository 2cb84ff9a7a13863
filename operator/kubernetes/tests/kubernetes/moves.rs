//! The pods and volume claims of a replica that moves.

use serde_json::{Value, json};
use tandem_operator_core::runtime::Runtime as _;
use tandem_plan::outcome::DesiredInstance;
use tandem_plan::placement::{Place, Room};

use super::repair::Fixture;
use super::server::Server;
use super::{desired, instance};

const CLAIMS: &str = "persistentvolumeclaims";

/// A replica whose pod has been created.
struct Replica {
    server: Server,
    fixture: Fixture,
    instance: DesiredInstance,
}

impl Replica {
    async fn start() -> Self {
        let server = Server::new();
        let desired = desired(&json!({"auth": {"enabled": false}}));
        let instance = instance(&desired, "dm-a-1");
        let fixture = Fixture::on(&server, desired).await;
        fixture.runtime.start(&instance).await.unwrap();
        Self {
            server,
            fixture,
            instance,
        }
    }

    async fn begin_move(&self, avoid: &[Place]) {
        let runtime = &self.fixture.runtime;
        runtime.begin_move(&self.instance, avoid).await.unwrap();
    }

    async fn stop_successor(&self) {
        let successor = self.instance.name.successor();
        self.fixture.runtime.stop(&successor).await.unwrap();
        self.wait_for_pods().await;
    }

    /// Waits until the runtime knows of all deletions.
    async fn wait_for_pods(&self) {
        let runtime = &self.fixture.runtime;
        let is_known = |server: &Server| server.names("pods").len() == runtime.instances().len();
        self.server.wait("the pods are known", is_known).await;
    }

    fn claim_of(&self, pod: &str) -> Value {
        let pod = self.server.get("pods", pod).unwrap();
        pod["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"].clone()
    }

    fn is_retired(&self, claim: &str) -> bool {
        let claim = self.server.get(CLAIMS, claim).unwrap();
        claim["metadata"]["annotations"]["tandem.dev/retired"].is_string()
    }

    fn is_paused(&self) -> bool {
        self.fixture.runtime.room().get(&self.instance.group) == Some(&Room::Paused)
    }
}

#[tokio::test]
async fn a_replica_restarts_on_the_claim_of_its_successor_any_number_of_times() {
    let replica = Replica::start().await;
    let runtime = &replica.fixture.runtime;
    let node = Place::Node("n1".into());
    let mut old = "data-dm-a-1".to_owned();
    for number in 1..=4 {
        let new = format!("data-dm-a-1.{number}");
        replica.begin_move(std::slice::from_ref(&node)).await;
        let pod = replica.server.get("pods", "dm-a-101").unwrap();
        let rule = json!({"key": "metadata.name", "operator": "NotIn", "values": ["n1"]});
        assert_eq!(
            pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"],
            json!({"nodeSelectorTerms": [{"matchFields": [rule]}]})
        );
        assert_eq!(replica.claim_of("dm-a-101"), new);
        assert!(!replica.is_retired(&old));

        runtime.relocate(&replica.instance, &node).await.unwrap();
        replica.wait_for_pods().await;
        assert!(replica.is_retired(&old));
        assert!(runtime.start(&replica.instance).await.is_err());

        replica.stop_successor().await;
        runtime.start(&replica.instance).await.unwrap();
        assert_eq!(replica.claim_of("dm-a-1"), new);
        assert!(!replica.is_paused());
        old = new;
    }
}

#[tokio::test]
async fn a_cancelled_move_keeps_the_volume_and_pauses_only_if_it_has_used_another() {
    let replica = Replica::start().await;
    let runtime = &replica.fixture.runtime;
    replica.begin_move(&[Place::Zone("x".into())]).await;
    replica.stop_successor().await;
    assert!(!replica.is_paused());

    replica.begin_move(&[Place::Zone("x".into())]).await;
    assert_eq!(replica.claim_of("dm-a-101"), "data-dm-a-1.1");
    let bound = json!({"spec": {"volumeName": "pv"}});
    replica.server.change(CLAIMS, "data-dm-a-1.1", &bound);
    let key = runtime.desired().key.clone();
    let is_bound = |_: &Server| {
        let claim = runtime.world().volumes.get(&key, "data-dm-a-1.1").unwrap();
        claim.spec.as_ref().unwrap().volume_name.is_some()
    };
    replica.server.wait("the claim is bound", is_bound).await;
    replica.stop_successor().await;
    assert!(replica.is_retired("data-dm-a-1.1"));
    assert!(replica.is_paused());

    runtime.stop(&replica.instance.name).await.unwrap();
    replica.wait_for_pods().await;
    runtime.start(&replica.instance).await.unwrap();
    assert_eq!(replica.claim_of("dm-a-1"), "data-dm-a-1");
}
