//! The objects during planned work: budgets and labels in a switchover, a Service that returns, and a named image.

use serde_json::{Value, json};
use tandem_operator_core::runtime::Runtime as _;

use super::desired;
use super::repair::Fixture;
use super::server::Server;

fn field(server: &Server, plural: &str, name: &str, pointer: &str) -> Value {
    let object = server.get(plural, name).unwrap_or_default();
    object.pointer(pointer).cloned().unwrap_or_default()
}

fn is_primary(server: &Server, pod: &str) -> bool {
    field(server, "pods", pod, "/metadata/labels/tandem.dev~1role") == "primary"
}

fn minimum(server: &Server, budget: &str) -> Value {
    field(server, "poddisruptionbudgets", budget, "/spec/minAvailable")
}

/// Returns a resource whose plan has `dm-a-0` as a primary.
async fn with_pods(server: &Server, spec: &Value, pods: &[&str]) -> Fixture {
    let fixture = Fixture::on(server, desired(spec)).await;
    for pod in pods {
        fixture.start(pod).await.unwrap();
    }
    let is_settled = |it: &Server| is_primary(it, "dm-a-0") && minimum(it, "dm-primary") == 2;
    fixture.wait("the first labels", is_settled).await;
    fixture
}

#[tokio::test]
async fn the_label_of_a_primary_moves_under_a_raised_budget_and_is_never_missing() {
    let server = Server::new();
    let mut fixture = with_pods(&server, &json!({}), &["dm-a-0", "dm-a-1"]).await;
    fixture.primary = "dm-a-1";
    let has_moved = |server: &Server| {
        let has_old = is_primary(server, "dm-a-0");
        let has_new = is_primary(server, "dm-a-1");
        assert!(has_old || has_new);
        assert!(!has_new || minimum(server, "dm-primary") == 4);
        !has_old
    };
    fixture.wait("the label has moved", has_moved).await;
}

#[tokio::test]
async fn a_surplus_replica_allows_no_second_eviction() {
    let server = Server::new();
    let spec = json!({"replicasPerMaster": 2, "sync": {"mode": "Quorum"}});
    let fixture = with_pods(&server, &spec, &["dm-a-0", "dm-a-3"]).await;
    fixture
        .wait("a raised budget", |it| minimum(it, "dm-a-replica") == 2)
        .await;
    server.delete("pods", "dm-a-3");
    fixture
        .wait("the usual budget", |it| minimum(it, "dm-a-replica") == 1)
        .await;
}

#[tokio::test]
async fn a_quorum_of_two_has_a_budget_for_replicas_only_while_it_has_a_surplus_one() {
    let server = Server::new();
    let spec = json!({"replicasPerMaster": 1, "sync": {"mode": "Quorum"}});
    let fixture = with_pods(&server, &spec, &["dm-a-0", "dm-a-2"]).await;
    fixture
        .wait("a budget", |it| minimum(it, "dm-a-replica") == 1)
        .await;
    server.delete("pods", "dm-a-2");
    fixture
        .wait("no budget", |it| minimum(it, "dm-a-replica").is_null())
        .await;
}

#[tokio::test]
async fn a_service_notes_another_master_until_no_clients_can_be_left_there() {
    let server = Server::new();
    let mut fixture = with_pods(&server, &json!({}), &["dm-a-0"]).await;
    let pointer = "/metadata/annotations/clients.tandem.dev~1dm-b-0";
    let is_noted = |it: &Server| field(it, "services", "dm-a", pointer).is_string();
    fixture.primary = "dm-b-0";
    fixture.wait("the annotation", is_noted).await;
    fixture.primary = "dm-a-0";
    fixture.wait("its removal", |it| !is_noted(it)).await;
}

#[tokio::test]
async fn naming_the_running_image_outdates_no_pod() {
    let server = Server::new();
    let fixture = with_pods(&server, &json!({}), &["dm-a-0"]).await;
    let outdated = || {
        fixture
            .runtime
            .instances()
            .into_values()
            .find_map(|it| it.placement.outdated)
    };
    let revision = |it: &Server| {
        field(
            it,
            "pods",
            "dm-a-0",
            "/metadata/annotations/tandem.dev~1revision",
        )
    };
    let running = fixture.runtime.desired().image.clone();
    for spec in [json!({"image": running}), json!({})] {
        let before = revision(&server);
        fixture.specify(&spec);
        assert_eq!(outdated(), None);
        fixture
            .wait("the new revision", |it| revision(it) != before)
            .await;
    }
    fixture.specify(&json!({"image": "another:2"}));
    assert_eq!(outdated().as_deref(), Some("image"));
}
