//! Failover reports in the status and in their `ConfigMap`.

use std::sync::Arc;

use serde_json::json;
use tandem_api::{FleetStatus, labels};
use tandem_kubernetes::runtime::backend::KubernetesRuntime;
use tandem_kubernetes::runtime::reports::ReportMap;
use tandem_kubernetes::watch::world::World;
use tandem_operator_core::failover_reports::{FailoverReports, Services};
use tandem_operator_core::view::Announcer;
use tandem_plan::failover_start::FailoverStart;

use super::desired;
use super::server::Server;

/// Opens the reports, as an operator does when it begins to manage the resource.
async fn failovers(server: &Server) -> Arc<FailoverReports> {
    let (world, desired) = (World::new(server.client()), desired(&json!({})));
    let name = desired.valid.name.clone();
    let runtime = KubernetesRuntime::new(world, desired, Arc::default(), Arc::default());
    let opened = ReportMap::open(Arc::new(runtime), Arc::new(|_, _| ())).await;
    let (store, recent, writing) = opened.unwrap();
    tokio::spawn(writing);
    FailoverReports::new(name, Box::new(store), recent, Announcer::channel().0)
}

fn start(kind: &str, epoch: u64) -> FailoverStart {
    let start = json!({
        "group": "a", "kind": kind, "witnesses": [], "candidates": [],
        "old": "dm-a-0", "oldEpoch": epoch - 1, "new": "dm-a-1", "epoch": epoch,
        "lostMsAgo": 0, "loss": {"knownMissingRecords": 0, "unseenMs": 0},
    });
    serde_json::from_value(start).unwrap()
}

/// Returns the epochs of the latest report and of the latest failure.
fn epochs(failovers: &FailoverReports) -> [Option<u64>; 2] {
    let mut status = FleetStatus::default();
    failovers.summarize(&mut status);
    [status.last_failover, status.last_failure].map(|summary| Some(summary?.epoch))
}

#[tokio::test]
async fn no_number_of_switchovers_hides_the_last_failure() {
    let server = Server::new();
    let owner = json!({labels::OWNER: desired(&json!({})).owner.uid});
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"annotations": owner}});
    server.put("configmaps", "dm-failovers", map);
    let first = failovers(&server).await;
    for epoch in 2..=31 {
        let kind = if epoch <= 3 { "failover" } else { "switchover" };
        first.open(start(kind, epoch), &Services::new(), 0);
    }
    assert_eq!(epochs(&first), [Some(31), Some(3)]);

    let stored =
        |server: &Server| server.get("configmaps", "dm-failovers").unwrap()["data"].clone();
    let is_written = |server: &Server| stored(server)["0030-a-epoch-31.json"].is_string();
    server.wait("the reports are written", is_written).await;
    assert_eq!(stored(&server).as_object().unwrap().len(), 20);
    let next = failovers(&server).await;
    assert_eq!(epochs(&next), [Some(31), Some(3)], "for the next operator");
    assert_eq!(next.recent().len(), 10);
}
