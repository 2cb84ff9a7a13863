//! `spec.restoreFrom`: a new resource restores once, and keeps clients away until then.

use serde_json::{Value, json};
use tandem_api::FleetStatus;
use tandem_kubernetes::decode::from_json;
use tandem_kubernetes::desired::Desired;
use tandem_operator_core::runtime::Runtime as _;
use tandem_plan::ObstacleKind::{self, RestoreFailed, Restoring};

use super::desired;
use super::operating::{operate_until, resource};
use super::repair::Fixture;
use super::server::Server;

const VOLUMES: &str = "persistentvolumeclaims";
const UNTIL: &str = "2027-01-01T03:00:00Z";

fn spec(until: &str) -> Value {
    json!({
        "restoreFrom": {"url": "s3://old", "secretName": "old", "until": until},
        "backup": {"url": "s3://new", "archive": true},
        "sentinel": {"enabled": true},
    })
}

/// Returns a resource that has replaced an earlier one with its name.
fn successor(spec: &Value) -> Desired {
    let mut desired = desired(spec);
    desired.owner.uid = "successor".into();
    desired
}

/// Starts a resource with two instances.
async fn start(server: &Server, desired: Desired) -> Fixture {
    let fixture = Fixture::on(server, desired).await;
    fixture.start("dm-a-0").await.unwrap();
    fixture.start("dm-b-0").await.unwrap();
    fixture
}

/// Deletes a resource and the objects that it owns, but not its volumes.
fn delete(server: &Server, fixture: Fixture) {
    drop(fixture);
    for plural in ["pods", "serviceaccounts", "configmaps", "services", "jobs"] {
        for name in server.names(plural) {
            server.delete(plural, &name);
        }
    }
}

async fn wait_for(fixture: &Fixture, kind: ObstacleKind, text: &str) {
    let is_reported = |_: &Server| fixture.problems(kind).concat().contains(text);
    fixture.wait(text, is_reported).await;
}

fn is_open(fixture: &Fixture) -> bool {
    let obstacles = fixture.runtime.obstacles();
    !obstacles.iter().any(|one| one.kind.is_restore())
}

fn status(fixture: &Fixture) -> FleetStatus {
    let mut status = FleetStatus::default();
    let previous = FleetStatus::default();
    fixture.runtime.report_backups(&previous, &mut status);
    status
}

fn end_job(server: &Server, end: &str) {
    let condition =
        json!({"type": end, "status": "True", "message": "limit", "lastTransitionTime": UNTIL});
    let change = json!({"status": {"conditions": [condition]}});
    server.change("jobs", &server.names("jobs")[0], &change);
}

/// Returns which of the objects that wait for the restore exist.
fn later_objects(server: &Server) -> [bool; 3] {
    [
        ("pods", "dm-archiver"),
        ("cronjobs", "dm-backup"),
        ("services", "dm-sentinel"),
    ]
    .map(|(plural, name)| server.get(plural, name).is_some())
}

#[tokio::test]
async fn a_new_resource_restores_once() {
    let server = Server::new();
    let mut fixture = start(&server, desired(&spec(UNTIL))).await;
    wait_for(&fixture, Restoring, "when all instances run").await;
    fixture.is_settled = true;
    wait_for(&fixture, Restoring, "restores the data").await;
    let job = server.get("jobs", &server.names("jobs")[0]).unwrap();
    let container = &job["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(
        container["args"],
        json!(["restore", format!("--until={UNTIL}")])
    );
    assert_eq!(container["env"][0]["value"], "dm-archive:6379");
    assert_eq!(container["env"][1]["value"], "s3://old");
    let repeatable = json!({"name": "TANDEM_IF_MISSING", "value": "true"});
    assert!(container["env"].as_array().unwrap().contains(&repeatable));
    assert_eq!(
        container["envFrom"],
        json!([{"secretRef": {"name": "old"}}])
    );

    fixture.is_settled = false;
    end_job(&server, "Complete");
    wait_for(&fixture, Restoring, "being copied").await;
    assert_eq!(later_objects(&server), [false; 3]);
    fixture.is_settled = true;
    let has_ended = |server: &Server| is_open(&fixture) && later_objects(server) == [true; 3];
    fixture.wait("the restore ends", has_ended).await;
    let published = status(&fixture);
    assert!(published.holds("Restored"));

    delete(&server, fixture);
    let fixture = start(&server, successor(&spec(UNTIL))).await;
    assert!(is_open(&fixture), "the volumes record the restore");
    assert!(status(&fixture).holds("Restored"));

    delete(&server, fixture);
    for name in server.names(VOLUMES) {
        server.delete(VOLUMES, &name);
    }
    let fixture = Fixture::on(&server, successor(&spec(UNTIL))).await;
    fixture.runtime.resume(&published);
    assert!(is_open(&fixture), "the status records it without volumes");
}

#[tokio::test]
async fn a_failure_is_explained_and_a_deleted_job_is_created_again() {
    let server = Server::new();
    server.refuse(|call| ((call.verb, call.plural) == ("POST", "jobs")).then_some(403));
    let mut fixture = start(&server, desired(&spec(UNTIL))).await;
    fixture.is_settled = true;
    wait_for(&fixture, RestoreFailed, "Forbidden").await;
    server.refuse(|_| None);
    wait_for(&fixture, Restoring, "restores the data").await;
    end_job(&server, "Failed");
    wait_for(&fixture, RestoreFailed, "failed: limit. Correct").await;
    let name = server.names("jobs").remove(0);
    server.delete("jobs", &name);
    wait_for(&fixture, Restoring, "restores the data").await;

    end_job(&server, "Complete");
    fixture.wait("it ends", |_| is_open(&fixture)).await;
}

#[tokio::test]
async fn volumes_with_other_data_are_never_restored_into() {
    let server = Server::new();
    delete(&server, start(&server, desired(&spec(UNTIL))).await);
    let fixture = start(&server, successor(&spec("2027-01-01T02:00:00Z"))).await;
    fixture.start("dm-a-1").await.unwrap();
    wait_for(&fixture, RestoreFailed, "restore of other data").await;
    delete(&server, fixture);

    let fixture = start(&server, successor(&json!({}))).await;
    let is_unmarked = |server: &Server| {
        server.names(VOLUMES).iter().all(|name| {
            let volume = server.get(VOLUMES, name).unwrap();
            volume["metadata"]["annotations"]["tandem.dev/restore"].is_null()
        })
    };
    fixture.wait("clients may write", is_unmarked).await;
    delete(&server, fixture);

    let fixture = start(&server, successor(&spec(UNTIL))).await;
    assert!(is_open(&fixture));
    let status = status(&fixture);
    assert_eq!(status.condition("Restored").unwrap().reason, "VolumesExist");
}

#[tokio::test]
async fn the_operator_reports_a_pending_restore_from_the_start() {
    let server = Server::new();
    server.put("doublemasters", "dm", resource(&spec(UNTIL)));
    let is_pending = |server: &Server| {
        let object = server.get("doublemasters", "dm").unwrap();
        let status = from_json::<FleetStatus>(&object["status"]);
        status.is_ok_and(|it| {
            it.condition("Restored")
                .is_some_and(|it| it.reason == "Restoring")
        }) && server.names(VOLUMES).len() == 4
    };
    operate_until(&server, "it is pending", is_pending).await;
    assert_eq!(server.names("jobs"), [""; 0], "no instance has answered");
}
