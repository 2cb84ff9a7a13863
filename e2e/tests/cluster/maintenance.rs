//! The everyday verbs of `kubectl tandem` under load, and the objects that applications use.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::ensure;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret};
use serde_json::json;
use tandem_e2e::cluster::pair::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::{Clients, Operator, Pair, Stage, wait_until};
use tandem_e2e::process::{ScratchDirectory, ServerProcess};

use super::roll_watch::lives;
use super::support::{replicas_of, shrug_off, survive, under_load, with_pair};

/// Runs a command of the plugin, and returns how long it took.
fn run(stage: &Stage, line: &str) -> Duration {
    let (line, begun) = (format!("{line} --timeout 4m"), Instant::now());
    let output = stage.kubectl_tandem_says(&line.split(' ').collect::<Vec<_>>());
    stage.says(format_args!(
        "{line}: {:.1?}\n{}",
        begun.elapsed(),
        output.unwrap()
    ));
    begun.elapsed()
}

fn refused(stage: &Stage, line: &str, why: &str) {
    let output = stage.kubectl_tandem_says(&line.split(' ').collect::<Vec<_>>());
    let error = output.unwrap_err().to_string();
    assert!(error.contains(why), "{error}");
}

#[test]
#[ignore = "needs a cluster"]
fn fence_rebuild_and_hibernate_lose_nothing() {
    with_pair("fence, rebuild, hibernate", |stage, _, pair| {
        under_load(pair, "fence", || {
            let old = pair.master("a").unwrap().name;
            run(stage, &format!("fence dm {old}"));
            assert!(stage.get::<Pod>(&old).is_err());
            refused(stage, &format!("delete-volume dm data-{old}"), "in use");
            refused(
                stage,
                &format!("rebuild dm {}", pair.master("a").unwrap().name),
                "--force",
            );
            refused(stage, "fence dm dm-c-0", "no instance");
            run(stage, &format!("unfence dm {old}"));
        });
        under_load(pair, "rebuild", || {
            let old = pair.master("b").unwrap().name;
            let class = "local-path-expandable";
            pair.change(&json!({"spec": {"storage": {"className": class}}}))
                .unwrap();
            run(stage, &format!("rebuild dm {old}"));
            let volume: PersistentVolumeClaim = stage.get(&format!("data-{old}")).unwrap();
            assert_eq!(volume.spec.unwrap().storage_class_name.unwrap(), class);

            // A local volume on a cordoned node leaves its instance pending.
            let node = pair.node_of(&old).unwrap();
            stage.cordon(&node, true).unwrap();
            stage.delete::<Pod>(&old, None).unwrap();
            pair.wait_until("a pending pod", HEAL_LIMIT, |status| {
                status.member(&old).unwrap().trouble.is_some()
            })
            .unwrap();
            refused(stage, &format!("rebuild dm {old}"), "--force");
            run(stage, &format!("rebuild dm {old} --force"));
            assert_ne!(pair.node_of(&old).unwrap(), node);
            stage.cordon(&node, false).unwrap();
        });
        under_load(pair, "hibernate", || {
            run(stage, "hibernate dm");
            assert!(lives(stage).is_empty());
            refused(stage, "restart dm", "hibernating");
            run(stage, "resume dm");
        });
    });
}

#[test]
#[ignore = "needs a cluster"]
fn pause_resize_and_restart_lose_nothing() {
    with_pair("pause, resize, restart", |stage, _, pair| {
        under_load(pair, "pause", || {
            let old = pair.master("a").unwrap();
            run(stage, "pause dm --failover");
            stage.hang(&old.name).unwrap();
            pair.wait_until("a paused failover", HEAL_LIMIT, |status| {
                status.holds("FailoverBlocked")
                    && status.condition("FailoverBlocked").unwrap().reason == "FailoverPaused"
            })
            .unwrap();
            run(stage, "pause dm");
            refused(stage, "hibernate dm", "paused");
            run(stage, "unpause dm");
            assert_ne!(pair.wait_until_served(&old).unwrap().name, old.name);
            stage.heal_all().unwrap();
        });
        let replaced_by = |line: &str| {
            let before = lives(stage);
            let took = run(stage, line);
            (
                lives(stage)
                    .iter()
                    .filter(|(name, life)| before[*name] != **life)
                    .count(),
                took,
            )
        };
        under_load(pair, "resize", || {
            assert_eq!(replaced_by("resize dm --requests cpu=10m,memory=64Mi").0, 0);
            // Adding a limit counts as lowering it.
            assert_eq!(replaced_by("resize dm --limits memory=400Mi").0, 4);
            refused(stage, "resize dm --requests memory=1Gi", "above its limit");
            assert_eq!(
                replaced_by("resize dm --requests cpu=20m --limits memory=600Mi").0,
                0
            );
            for instance in pair.instances().unwrap() {
                let grown = wait_until("a larger budget", HEAL_LIMIT, || {
                    ensure!(instance.info("memory")?["memory_budget"] == (300 << 20).to_string());
                    Ok(())
                });
                grown.unwrap();
            }
            let (count, took) = replaced_by("restart dm --pace 15");
            assert!(count == 4 && took > Duration::from_secs(3 * 15));
        });
    });
}

#[test]
#[ignore = "needs a cluster"]
fn an_autoscaler_moves_a_master_and_a_slow_etcd_does_not() {
    with_pair("autoscaler and slow etcd", |stage, _, pair| {
        let stutter = |_: &Clients| {
            for _ in 0..15 {
                stage.pause_etcd()?;
                std::thread::sleep(Duration::from_secs(1));
                stage.resume_etcd()?;
            }
            Ok(())
        };
        shrug_off(pair, "slow etcd", stutter).unwrap();
        let old = pair.writer().unwrap();
        let node = pair.node_of(&old.name).unwrap();
        assert_ne!(replicas_of(pair, &old.slot).unwrap()[0].node, old.node);
        let taints = |taints| stage.change_node(&node, &json!({"taints": taints}));
        let taint = json!([{"key": "karpenter.sh/disrupted", "effect": "NoSchedule"}]);
        let survived = survive(pair, "taint", &old, || taints(taint), || Ok(()));
        taints(json!(null)).unwrap();
        survived.unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn the_connection_secret_the_report_and_the_page_are_provided() {
    let stage = Stage::begin("integration").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let set_password = |password: &str| stage.apply_secret("own", "password", password).unwrap();
    let wait_for_uri = |password: &str| {
        let uri = format!(
            "redis://default:{password}@dm-rw.{}.svc:6379",
            stage.namespace()
        );
        let found = wait_until(&uri, HEAL_LIMIT, || {
            ensure!(stage.get::<Secret>("dm-connection")?.data.unwrap()["uri"].0 == uri.as_bytes());
            Ok(())
        });
        found.unwrap();
    };
    set_password("hidden@1");
    let mut spec = usual_spec();
    spec["auth"] = json!({"secretName": "own"});
    spec["extras"] = json!({
        "env": [{"name": "TOKEN", "value": "hidden"}],
        "volumes": [{"name": "scratch", "emptyDir": {}}],
        "sidecars": [{
            "name": "helper", "image": stage.cluster().image().unwrap(),
            "args": ["server", "--port", "7000", "--dir", "/scratch"],
            "volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}],
        }],
    });
    let pair = Pair::start_with(&stage, &spec, Some("hidden@1")).unwrap();
    let containers = stage
        .wait_until_ready("dm-a-0")
        .unwrap()
        .spec
        .unwrap()
        .containers;
    assert!(
        containers[0]
            .env
            .iter()
            .flatten()
            .any(|one| one.name == "TOKEN")
    );
    assert_eq!(
        containers[1].security_context,
        containers[0].security_context
    );

    pair.service("rw")
        .unwrap()
        .ask::<()>(&["DEBUG", "LOG", "hidden@1"])
        .unwrap();
    the_report_has_no_secrets(&stage);
    the_page_is_forwarded(&stage);

    wait_for_uri("hidden%401");
    stage.delete::<Secret>("dm-connection", None).unwrap();
    wait_for_uri("hidden%401");
    set_password("second");
    wait_for_uri("second");
}

fn the_report_has_no_secrets(stage: &Stage) {
    let directory = ScratchDirectory::new(None).unwrap();
    let file = directory.path().join("report");
    let health = stage
        .kubectl_tandem_says(&["report", "--file", file.to_str().unwrap()])
        .unwrap();
    assert!(health.starts_with("DoubleMaster dm: ready"), "{health}");
    let report = std::fs::read_to_string(file).unwrap();
    for part in [
        "used_memory_rss",
        "elected as leader",
        "(password)",
        "phase: Bound",
        "gitVersion",
    ] {
        assert!(report.contains(part), "no {part} in {report}");
    }
    assert!(!report.contains("hidden"), "{report}");
}

fn the_page_is_forwarded(stage: &Stage) {
    let directory = ScratchDirectory::new(None).unwrap();
    let mut command = stage.plugin(&["page", "dm"]).unwrap();
    let plugin = ServerProcess::spawn(&mut command, &directory.path().join("output")).unwrap();
    let url = wait_until("the address", HEAL_LIMIT, || {
        let output = plugin.last_output();
        let url = output
            .split_whitespace()
            .find_map(|word| word.strip_prefix("http://"));
        url.map(String::from)
            .ok_or_else(|| anyhow::anyhow!("{output}"))
    });
    let (address, id) = url.as_ref().unwrap().split_once("/#").unwrap();
    for (request, status) in [
        (format!("GET /api/resources/{id}"), "200"),
        ("POST /api/faults/dm-a-0/kill".into(), "404"),
    ] {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(HEAL_LIMIT)).unwrap();
        write!(
            stream,
            "{request} HTTP/1.1\r\nHost: {address}\r\nX-Tandem-Page: 1\r\n\r\n"
        )
        .unwrap();
        let answer = BufReader::new(stream).lines().next().unwrap().unwrap();
        assert!(answer.contains(status), "{request}: {answer}");
    }
}
