//! A claim that was never bound gives way to a corrected one. One that may hold data stays in use.

use serde_json::{Value, json};
use tandem_api::InstanceName;
use tandem_operator_core::runtime::Runtime as _;

use super::desired;
use super::repair::Fixture;
use super::server::Server;

const CLAIMS: &str = "persistentvolumeclaims";
const POD: &str = "dm-a-0";
const FIRST: &str = "data-dm-a-0";
const SECOND: &str = "data-dm-a-0.1";

/// An instance whose claim has a misspelt class, and whose pod has no node.
struct Pending {
    server: Server,
    fixture: Fixture,
}

impl Pending {
    /// Starts the instance, and merges `change` into its claim.
    async fn start(change: &Value) -> Self {
        let server = Server::new();
        let spec = json!({"storage": {"className": "standrad"}});
        let fixture = Fixture::on(&server, desired(&spec)).await;
        fixture.start(POD).await.unwrap();
        server.change(CLAIMS, FIRST, &json!({"status": {"phase": "Pending"}}));
        server.change(CLAIMS, FIRST, change);
        // The cache has the earlier changes once it has this one.
        let last = json!({"metadata": {"annotations": {"tandem.dev/server-id": "7"}}});
        server.change(CLAIMS, FIRST, &last);
        let is_cached = |_: &Server| {
            let retained = fixture.runtime.retained();
            retained.values().any(|it| it.server_id.0 == 7)
        };
        server.wait("the claim is cached", is_cached).await;
        Self { server, fixture }
    }

    fn is_outdated(&self) -> bool {
        let name = InstanceName::parse(POD).unwrap();
        let placement = self.fixture.runtime.instance(&name).unwrap().placement;
        placement.outdated.is_some() && placement.trouble.is_some()
    }

    async fn delete_pod(&self) {
        self.server.delete("pods", POD);
        let is_gone = |_: &Server| self.fixture.runtime.instances().is_empty();
        self.server.wait("the pod is gone", is_gone).await;
    }

    fn mounted(&self) -> Value {
        let pod = self.server.get("pods", POD).unwrap();
        pod["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"].clone()
    }
}

#[tokio::test]
async fn a_claim_that_was_never_bound_gives_way_to_a_corrected_one() {
    let of_earlier_release = json!({"metadata": {"annotations": {"tandem.dev/requested": null}}});
    for (claim, storage) in [
        (json!({}), json!({"className": "standard", "size": "10Gi"})),
        (json!({}), json!({"className": "standrad", "size": "1Gi"})),
        (json!({}), json!({"size": "10Gi"})),
        (
            of_earlier_release,
            json!({"className": "standard", "size": "10Gi"}),
        ),
    ] {
        let pending = Pending::start(&claim).await;
        assert!(!pending.is_outdated(), "{storage}");
        pending.fixture.specify(&json!({"storage": storage}));
        assert!(pending.is_outdated(), "{storage}");

        pending.delete_pod().await;
        pending.fixture.start(POD).await.unwrap();
        assert_eq!(pending.server.names(CLAIMS), [FIRST, SECOND]);
        assert_eq!(pending.mounted(), SECOND);
        let spec = &pending.server.get(CLAIMS, SECOND).unwrap()["spec"];
        assert_eq!(spec["storageClassName"], storage["className"]);
        assert_eq!(spec["resources"]["requests"]["storage"], storage["size"]);
    }
}

#[tokio::test]
async fn a_claim_that_may_hold_data_stays_in_use() {
    let snapshot = json!({"kind": "VolumeSnapshot", "name": "last"});
    for claim in [
        json!({"spec": {"volumeName": "pv"}}),
        json!({"spec": {"dataSource": snapshot}}),
        json!({"spec": {"dataSourceRef": snapshot}}),
        json!({"spec": {"selector": {"matchLabels": {"restored": "yes"}}}}),
        json!({"status": {"phase": "Lost"}}),
        json!({"metadata": {"annotations": {"tandem.dev/epoch": "3"}}}),
    ] {
        let pending = Pending::start(&claim).await;
        let corrected = json!({"storage": {"className": "standard"}});
        pending.fixture.specify(&corrected);
        assert!(!pending.is_outdated(), "{claim}");
        pending.delete_pod().await;
        pending.fixture.start(POD).await.unwrap();
        assert_eq!(pending.mounted(), FIRST, "{claim}");
    }
}

#[tokio::test]
async fn a_class_that_admission_has_changed_is_not_corrected() {
    let pending = Pending::start(&json!({"spec": {"storageClassName": "leadershipd"}})).await;
    assert!(!pending.is_outdated());
}

#[tokio::test]
async fn a_claim_that_is_bound_at_the_last_moment_stays_in_use() {
    let pending = Pending::start(&json!({})).await;
    let corrected = json!({"storage": {"className": "standard"}});
    pending.fixture.specify(&corrected);
    pending.delete_pod().await;
    let server = pending.server.clone();
    pending.server.refuse(move |call| {
        if (call.verb, call.name) == ("PATCH", FIRST) {
            server.change(CLAIMS, FIRST, &json!({"spec": {"volumeName": "pv"}}));
        }
        None
    });
    pending.fixture.start(POD).await.unwrap_err();
    let claim = pending.server.get(CLAIMS, FIRST).unwrap();
    assert!(claim["metadata"]["annotations"]["tandem.dev/retired"].is_null());
    assert_eq!(pending.server.names(CLAIMS), [FIRST]);
}
