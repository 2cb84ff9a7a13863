//! A node is lost for good, and later one is free again. Tandem needs no command.

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::{Event, Node, PersistentVolumeClaim, Pod};
use kube::api::DeleteParams;
use kube::{Api, ResourceExt as _};
use serde_json::json;
use tandem_api::{FleetStatus, SingleMaster};
use tandem_e2e::cluster::clients::pace;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::single::Single;
use tandem_e2e::cluster::{Operator, Pair, Stage, pod_address, wait_until};
use tandem_e2e::history::tag_of;
use tandem_e2e::story::{Instance, Writers};

use super::sharded::{apply, service, wait_until_balanced};
use super::support::{SOME, under_load, with_pair};

fn status_of(stage: &Stage, name: &str) -> Result<FleetStatus> {
    stage.get::<SingleMaster>(name)?.status.context("no status")
}

/// Waits until all resources are ready, with this reason for `Redundant`.
fn wait_for_redundancy(stage: &Stage, names: &[&str], reason: &str) {
    let has_it = |name: &&str| {
        let status = status_of(stage, name)?;
        let found = status.condition("Redundant").context("no condition")?;
        ensure!(
            status.holds("Ready") && found.reason == reason,
            "{name}: {:?} {:?}",
            status.conditions,
            status.waits_for
        );
        Ok(())
    };
    wait_until(reason, 2 * HEAL_LIMIT, || names.iter().try_for_each(has_it)).unwrap();
    stage.says(format_args!("ready, with {reason}"));
}

fn delete_node(stage: &Stage, node: &str) {
    let nodes: Api<Node> = Api::all(stage.cluster().client());
    let params = DeleteParams::default();
    stage.cluster().run(nodes.delete(node, &params)).unwrap();
}

/// Loses the node of the first primary under load. Each resource comes with the start of its keys.
fn lose_a_node(stage: &Stage, resources: &[(&str, String)], is_deleted: bool) {
    let names: Vec<&str> = resources.iter().map(|(name, _)| *name).collect();
    wait_for_redundancy(stage, &names, "ReplicasStream");
    let start = |(name, tag): &(&str, String)| {
        Writers::start(
            tag,
            &[service(stage, &format!("{name}-rw")).unwrap()],
            2,
            pace(),
        )
    };
    let writers: Vec<Writers> = resources.iter().map(start).collect();
    let progress = || {
        for one in &writers {
            one.wait_for_more(SOME).unwrap();
        }
    };
    progress();

    let before = status_of(stage, names[0]).unwrap();
    let lost = before.member(&before.writers).unwrap();
    let node = lost.node.as_ref().unwrap();
    stage.kill_node(node).unwrap();
    if is_deleted {
        delete_node(stage, node);
    }
    wait_for_redundancy(stage, &names, "SharedNode");
    progress();
    let claim = lost.volume.as_ref().unwrap();
    assert_eq!(
        status_of(stage, names[0]).unwrap().unused_volumes,
        [claim.as_str()]
    );
    stage.get::<PersistentVolumeClaim>(claim).unwrap();

    stage.start_node(node).unwrap();
    wait_for_redundancy(stage, &names, "ReplicasStream");
    progress();
    for (name, writers) in names.iter().zip(writers) {
        let ledger = writers.finish().unwrap();
        let primary: Pod = stage.get(&status_of(stage, name).unwrap().writers).unwrap();
        ledger
            .check(Instance::on(pod_address(&primary).unwrap(), 6379))
            .unwrap();
    }
}

#[test]
#[ignore = "needs a cluster"]
fn a_single_master_replaces_the_instance_of_a_deleted_node_and_spreads_again() {
    let stage = Stage::begin("deleted node").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let mut spec = usual_spec();
    spec["failover"]["spreadDelayMs"] = json!(1000);
    let _single = Single::start(&stage, &spec).unwrap();
    lose_a_node(&stage, &[("dm", String::new())], true);
}

#[test]
#[ignore = "needs a cluster"]
fn shards_replace_the_instances_of_a_node_that_stays_away_and_spread_again() {
    let stage = Stage::begin("silent node").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let mut template = usual_spec();
    template["failover"]["spreadDelayMs"] = json!(1000);
    template["failover"]["replaceLostAfterMs"] = json!(5000);
    apply(
        &stage,
        &json!({"shards": 2, "partitions": 2, "template": {"singleMaster": template}}),
    )
    .unwrap();
    wait_until_balanced(&stage).unwrap();
    lose_a_node(
        &stage,
        &[("sc-0", tag_of(0, 2)), ("sc-1", tag_of(1, 2))],
        false,
    );
}

#[test]
#[ignore = "needs a cluster"]
fn a_pair_replaces_a_lost_primary_and_merges_its_last_write_when_the_node_returns() {
    merge_a_lost_volume("deleted node, Async", |stage, _, node, _| {
        stage.start_node(node).unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_volume_that_returns_after_a_week_is_merged_only_when_it_is_annotated() {
    const REPLACED_AT: &str = "tandem.dev/replaced-at-ms";
    const WEEK_MS: u64 = 7 * 86_400_000;

    merge_a_lost_volume("forced merge", |stage, pair, node, claim| {
        let annotate = |key: &str, value: &str| {
            let change = json!({"metadata": {"annotations": {key: value}}});
            stage
                .change::<PersistentVolumeClaim>(claim, &change)
                .unwrap();
        };
        let volume: PersistentVolumeClaim = stage.get(claim).unwrap();
        let at_ms: u64 = volume.annotations()[REPLACED_AT].parse().unwrap();
        // The group keeps its watermarks for another day, so the merge is still exact.
        annotate(REPLACED_AT, &(at_ms - WEEK_MS).to_string());
        stage.start_node(node).unwrap();
        wait_until("the merge is refused", HEAL_LIMIT, || {
            let events = stage.list::<Event>("")?;
            let mut messages = events.iter().filter_map(|it| it.message.as_deref());
            ensure!(messages.any(|it| it.contains("force-merge")), "no event");
            Ok(())
        })
        .unwrap();
        pair.wait_until("a listed volume", HEAL_LIMIT, |status| {
            status.unmerged_volumes.iter().any(|it| it == claim)
        })
        .unwrap();
        wait_for_visits(pair, 0);
        annotate("tandem.dev/force-merge", "true");
    });
}

/// Loses the node of a primary with its last writes, and expects them after `bring_back`, which gets the names of the
/// node and the claim.
fn merge_a_lost_volume(name: &'static str, bring_back: impl FnOnce(&Stage, &Pair, &str, &str)) {
    with_pair(name, |stage, _, pair| {
        under_load(pair, "salvage", || {
            let lost = pair.writer().unwrap();
            let node = lost.node.as_ref().unwrap();
            let claim = lost.volume.as_ref().unwrap();
            let tunnel = stage.tunnel(&lost.name).unwrap();
            let lost_id = tunnel.status().unwrap().instance_id;
            tunnel.ask::<()>(&["INCRBY", "visits", "100"]).unwrap();
            wait_for_visits(pair, 100);
            stage.isolate_node(node).unwrap();
            tunnel.ask::<()>(&["INCR", "visits"]).unwrap();
            tunnel.ask::<()>(&["SET", "last", "write"]).unwrap();
            stage.kill_node(node).unwrap();
            delete_node(stage, node);

            pair.wait_until("a new volume", HEAL_LIMIT, |status| {
                status.unmerged_volumes.contains(claim)
            })
            .unwrap();
            pair.wait_until_ready().unwrap();
            let read = |instance: Instance| instance.ask::<Option<String>>(&["GET", "last"]);
            assert_eq!(read(pair.instance(&lost.name).unwrap()).unwrap(), None);
            let primary = pair.master(&lost.slot).unwrap();
            let primary = pair.instance(&primary.name).unwrap();
            wait_until("the old volume is forgotten", HEAL_LIMIT, || {
                ensure!(!primary.status()?.siblings.contains(&lost_id));
                Ok(())
            })
            .unwrap();
            primary.ask::<()>(&["SET", "visits", "0"]).unwrap();

            bring_back(stage, pair, node, claim);
            let merged = pair.wait_until("a merged volume", HEAL_LIMIT, |status| {
                status.unmerged_volumes.is_empty()
            });
            assert!(merged.unwrap().unused_volumes.contains(claim));
            wait_until("the write is everywhere", HEAL_LIMIT, || {
                ensure!(stage.get::<Pod>("dm-salvage").is_err(), "the pod is left");
                for instance in pair.instances()? {
                    ensure!(read(instance)?.is_some(), "{instance} lacks it");
                    let status = instance.status()?;
                    ensure!(!status.expects_late_writes);
                    ensure!(!status.siblings.contains(&lost_id));
                }
                Ok(())
            })
            .unwrap();
            wait_for_visits(pair, 1);
        });
    });
}

/// Waits until the counter `visits` has this value on all instances.
fn wait_for_visits(pair: &Pair, expected: u64) {
    wait_until("the counter is everywhere", HEAL_LIMIT, || {
        for instance in pair.instances()? {
            let found: Option<u64> = instance.ask(&["GET", "visits"])?;
            ensure!(found == Some(expected), "{instance} has {found:?}");
        }
        Ok(())
    })
    .unwrap();
}

/// Creates a pod that requests all CPU of a node but 300m.
fn occupy(stage: &Stage, model: &Pod, node: &str) -> Result<Api<Pod>> {
    let nodes: Api<Node> = Api::all(stage.cluster().client());
    let found = json!(stage.cluster().run(nodes.get(node))?);
    let cores = found["status"]["allocatable"]["cpu"].as_str();
    let cores: u32 = cores.context("no CPU")?.parse()?;
    let spec = json!(model.spec);
    let pod: Pod = serde_json::from_value(json!({
        "metadata": {"name": "ballast"},
        "spec": {
            "nodeName": node,
            "terminationGracePeriodSeconds": 0,
            "securityContext": spec["securityContext"],
            "containers": [{
                "name": "ballast",
                "image": "absent",
                "imagePullPolicy": "Never",
                "securityContext": spec["containers"][0]["securityContext"],
                "resources": {"requests": {"cpu": format!("{}m", cores * 1000 - 300)}},
            }],
        },
    }))?;
    let pods: Api<Pod> = stage.api();
    stage
        .cluster()
        .run(pods.create(&kube::api::PostParams::default(), &pod))?;
    Ok(pods)
}

#[test]
#[ignore = "needs a cluster"]
fn a_replica_keeps_its_volume_until_its_successor_has_found_room() {
    let stage = Stage::begin("successor").unwrap();
    stage.cordon("node3", true).unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let mut spec = usual_spec();
    spec["failover"]["spreadDelayMs"] = json!(1000);
    spec["resources"]["requests"]["cpu"] = json!("400m");
    let _single = Single::start(&stage, &spec).unwrap();
    wait_for_redundancy(&stage, &["dm"], "SharedNode");
    let writers = Writers::start("", &[service(&stage, "dm-rw").unwrap()], 2, pace());
    let pods = occupy(&stage, &stage.get("dm-a-0").unwrap(), "node3").unwrap();
    stage.cordon("node3", false).unwrap();
    wait_until("the successor is pending", HEAL_LIMIT, || {
        let status = status_of(&stage, "dm")?;
        let redundant = status.condition("Redundant").context("no condition")?;
        ensure!(
            redundant.message.contains("Insufficient cpu"),
            "{redundant:?}"
        );
        ensure!(status.holds("Ready") && status.unused_volumes.is_empty());
        Ok(())
    })
    .unwrap();

    stage
        .cluster()
        .run(pods.delete("ballast", &DeleteParams::default()))
        .unwrap();
    wait_for_redundancy(&stage, &["dm"], "ReplicasStream");
    writers.wait_for_more(SOME).unwrap();
    let ledger = writers.finish().unwrap();
    let status = status_of(&stage, "dm").unwrap();
    assert_eq!(status.unused_volumes.len(), 1);
    let mut members = status.members.iter();
    let moved = members
        .find(|it| it.node.as_deref() == Some("node3"))
        .unwrap();
    let pod: Pod = stage.get(&moved.name).unwrap();
    wait_until("the replica has all writes", HEAL_LIMIT, || {
        ledger.check(Instance::on(pod_address(&pod)?, 6379))
    })
    .unwrap();
}
