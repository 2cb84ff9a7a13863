//! `spec.backup.archive`: one archiver runs, and the status shows the period that can be restored.

use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, from_value, json};
use tandem_api::FleetStatus;
use tandem_kubernetes::archive::{Change, change, report};
use tandem_operator_core::runtime::Runtime as _;

use super::repair::Fixture;
use super::server::Server;
use super::{desired, revision};

fn archived(keep: u16) -> Value {
    json!({"backup": {"url": "s3://b", "secretName": "s3", "archive": true, "keep": keep}, "networkPolicy": {"egress": {}}})
}

fn archiver(server: &Server) -> Value {
    server.get("pods", "dm-archiver").unwrap_or_default()
}

#[tokio::test]
async fn the_archiver_and_the_jobs_get_the_interval_of_the_schedule() {
    let server = Server::new();
    let mut spec = archived(24);
    spec["backup"]["schedule"] = "@hourly".into();
    let fixture = Fixture::on(&server, desired(&spec)).await;
    let both_have_it = |server: &Server| {
        let interval = json!({"name": "TANDEM_BACKUP_INTERVAL", "value": "60m"});
        let schedule = server.get("cronjobs", "dm-backup").unwrap_or_default();
        let job = schedule["spec"]["jobTemplate"]["spec"]["template"].clone();
        [archiver(server), job].iter().all(|pod| {
            let variables = pod["spec"]["containers"][0]["env"].as_array();
            variables.is_some_and(|it| it.contains(&interval))
        })
    };
    fixture.wait("both have it", both_have_it).await;
}

#[tokio::test]
async fn the_archiver_follows_the_specification_and_is_not_an_instance() {
    let server = Server::new();
    server.refuse(|call| (call.plural == "jobs").then_some(403));
    let fixture = Fixture::on(&server, desired(&archived(3))).await;
    let runs_with = |keep: &'static str| {
        move |server: &Server| {
            archiver(server)["spec"]["containers"][0]["args"] == json!(["archive", keep])
                && server.get("services", "dm-archive").is_some()
                && server.get("networkpolicies", "dm.backup").is_some()
        }
    };
    fixture.wait("it runs", runs_with("--keep=3")).await;
    let pod = archiver(&server);
    let address = json!({"name": "TANDEM_SERVER", "value": "dm-archive:6379"});
    assert_eq!(pod["spec"]["containers"][0]["env"][0], address);
    assert_eq!(pod["spec"]["restartPolicy"], "Always");
    let selects = |selector: &Value| {
        let mut labels = selector.as_object().unwrap().iter();
        labels.all(|(key, value)| pod["metadata"]["labels"][key] == *value)
    };
    let policy = server.get("networkpolicies", "dm.backup").unwrap();
    assert!(selects(&policy["spec"]["podSelector"]["matchLabels"]));
    assert!(!selects(
        &server.get("services", "dm").unwrap()["spec"]["selector"]
    ));
    assert!(fixture.runtime.instances().is_empty());

    server.change(
        "pods",
        "dm-archiver",
        &json!({"status": {"phase": "Failed"}}),
    );
    let differs_from = |old: Value| {
        move |server: &Server| {
            let uid = &archiver(server)["metadata"]["uid"];
            !uid.is_null() && *uid != old["metadata"]["uid"]
        }
    };
    fixture
        .wait("an evicted one is replaced", differs_from(pod))
        .await;
    let is_new = differs_from(archiver(&server));
    server.put("secrets", "s3", json!({}));
    fixture.wait("it gets new credentials", is_new).await;

    fixture.specify(&archived(5));
    fixture.wait("it is updated", runs_with("--keep=5")).await;

    fixture.specify(&json!({"backup": {"url": "s3://b"}}));
    let is_gone = |server: &Server| {
        archiver(server).is_null() && server.get("services", "dm-archive").is_none()
    };
    fixture.wait("it is removed", is_gone).await;
}

#[test]
fn no_server_is_replaced_for_the_archive() {
    let of = |spec: &Value| revision(&desired(spec));
    assert_eq!(of(&archived(3)), of(&json!({})));
}

fn at(second: u32) -> String {
    format!("2027-01-01T03:{:02}:{:02}.000Z", second / 60, second % 60)
}

#[test]
fn an_archiver_that_cannot_end_is_removed_by_force() {
    let pod = |metadata: Value| from_value::<Pod>(json!({"metadata": metadata})).unwrap();
    let running = pod(json!({}));
    let ending = pod(json!({"deletionTimestamp": at(30), "deletionGracePeriodSeconds": 30}));
    let forced = pod(json!({"deletionTimestamp": at(30), "deletionGracePeriodSeconds": 0}));
    for (live, is_node_lost, now, expected) in [
        (&running, false, 0, None),
        (&running, true, 0, Some(Change::ForceDelete)),
        (&ending, false, 29, None),
        (&ending, false, 31, Some(Change::ForceDelete)),
        (&forced, true, 31, None),
    ] {
        let found = change(
            Some(&running),
            Some(live),
            is_node_lost,
            at(now).parse().unwrap(),
        );
        assert_eq!(found, expected, "{live:?} at {now}");
    }
}

#[test]
fn the_condition_is_false_without_a_base_and_a_minute_after_the_last_report() {
    let crash = json!({"terminated": {"exitCode": 1, "message": "a\naccess denied\n"}});
    let container = json!({"name": "tandem", "state": {"waiting": {}}, "lastState": crash});
    let pod = json!({"metadata": {"name": "p"}, "status": {"containerStatuses": [container]}});
    let pod: Pod = from_value(pod).unwrap();
    let complete = |latest| json!({"earliestAt": at(5), "latestAt": at(latest)});
    let mut previous = FleetStatus::default();
    for (now, reported, reason) in [
        (0, Value::Null, "NoBaseBackup"),
        (2, json!({"latestAt": at(1)}), "NoBaseBackup"),
        (10, complete(9), "ArchiveCurrent"),
        // A new primary has not heard from the archiver yet.
        (68, Value::Null, "ArchiveCurrent"),
        (69, Value::Null, "ArchiveBehind"),
        (
            75,
            json!({"latestAt": at(74), "unreviewedSince": at(70)}),
            "ReviewFailing",
        ),
        (80, complete(79), "ArchiveCurrent"),
        (140, complete(79), "ArchiveBehind"),
    ] {
        let status = json!({"observedAt": at(now), "archive": reported});
        let mut status: FleetStatus = from_value(status).unwrap();
        report(&previous, &mut status, Some(&pod));
        assert_eq!(status.conditions[0].reason, reason, "at {now}");
        assert_eq!(status.holds("Archived"), reason == "ArchiveCurrent");
        previous = status;
    }
    assert_eq!(json!(previous.archive), complete(79));
    assert_eq!(
        previous.conditions[0].message,
        "The archive is over a minute behind. Pod p does not run: access denied (exit code 1). Check spec.backup \
         and its Secret."
    );
    let table = tandem_operator_core::view::render(&previous);
    let line = format!("restorable from {} to {}\n", at(5), at(79));
    assert!(table.contains(&line), "{table}");
}
