//! A `ShardedCluster` grows and shrinks under load, and loses no acknowledged write.

use serde_json::{Value, json};
use tandem_e2e::client::{Client, wait_for};
use tandem_e2e::history::{Checker, Resharding};
use tandem_e2e::story::{Sharded, Story, full_size};

use crate::support::{HEAL_TIMEOUT, TIMEOUT_FACTOR};

/// Two clients of `-rw` for each partition.
const THROUGH_RW: [u16; 2] = [0, 0];
/// One client of each master of a `DoubleMaster`.
const THROUGH_BOTH_MASTERS: [u16; 2] = [2, 3];

fn start(shards: u32, partitions: u32, template: &Value) -> Sharded {
    let spec = json!({"shards": shards, "partitions": partitions, "template": template});
    Sharded::start(spec, TIMEOUT_FACTOR).unwrap()
}

#[test]
#[ignore = "needs Go"]
fn quorum_shards_stay_linearizable_with_kills_in_every_phase_of_a_move() {
    let story = Story::alone();
    let (checker, say) = (Checker::build().unwrap(), |text: &str| story.says(text));
    let shard = json!({"replicas": 2, "failover": {"failoverCooldownMs": 0}});
    let cluster = start(2, 10, &json!({"singleMaster": shard}));
    let mut run = Resharding::start(cluster, &THROUGH_RW, &say).unwrap();
    for _ in 0..if full_size() { 10 } else { 1 } {
        run.plan_kills();
        let planned = run.kills_left();
        // A busy machine can hide the short phases.
        let has_enough_kills = (0..3).any(|_| {
            run.resize(5, planned / 2).unwrap();
            run.resize(2, planned).unwrap();
            planned - run.kills_left() >= 6
        });
        assert!(has_enough_kills);
    }
    run.finish(Some(&checker)).unwrap();
}

/// Adds a shard and removes it again, without kills.
fn grow_and_shrink(template: &Value, offsets: &[u16]) {
    let story = Story::begin();
    let say = |text: &str| story.says(text);
    let mut run = Resharding::start(start(1, 4, template), offsets, &say).unwrap();
    run.resize(2, 0).unwrap();
    run.resize(1, 0).unwrap();
    run.say_pauses().unwrap();
    run.finish(None).unwrap();
}

#[test]
fn partitions_move_between_quorum_shards() {
    grow_and_shrink(&json!({"singleMaster": {"replicas": 2}}), &THROUGH_RW);
}

#[test]
#[ignore = "long"]
fn partitions_move_between_async_shards() {
    let shard = json!({"replicas": 1, "sync": {"mode": "Async"}});
    grow_and_shrink(&json!({"singleMaster": shard}), &THROUGH_RW);
}

#[test]
#[ignore = "slow"]
fn partitions_move_while_both_masters_of_a_shard_take_writes() {
    let shard = json!({"replicasPerMaster": 1});
    grow_and_shrink(&json!({"doubleMaster": shard}), &THROUGH_BOTH_MASTERS);
}

#[test]
fn shards_share_a_password_and_keep_their_data_across_runs() {
    let _story = Story::begin();
    let template = json!({"singleMaster": {"replicas": 0, "auth": {}}});
    let mut cluster = start(1, 2, &template);
    let password = std::fs::read_to_string(cluster.local.data().join("secrets/sc-auth")).unwrap();
    let connect = |address: &str| {
        let mut client = Client::connect(address.parse().unwrap()).unwrap();
        client.ask(["AUTH", password.trim()]).unwrap();
        client
    };
    let seed = cluster.local.first_service().address().to_string();
    connect(&seed).ask(["SET", "foo", "kept"]).unwrap();

    let is_refused = |cluster: &Sharded, why: &str| {
        let is_said = || Ok(cluster.local.output().contains(why).then_some(()));
        wait_for(why, HEAL_TIMEOUT, is_said).unwrap();
    };
    cluster.set("partitions", 3).unwrap();
    is_refused(&cluster, "the data has 2 partitions");
    cluster.set("partitions", 2).unwrap();
    cluster.set("template", json!({})).unwrap();
    is_refused(&cluster, "auth has changed");
    cluster.set("template", template).unwrap();
    cluster.set("shards", 2).unwrap();
    cluster.wait_until_balanced().unwrap();

    cluster.local.stop().unwrap();
    assert_eq!(cluster.local.server_processes(), [0; 0]);
    let stopped = cluster.report().unwrap().status;
    assert_eq!(stopped.conditions[0].reason, "RuntimeDown");
    // The shards have the map too.
    for lost in ["map.json", "status.json"] {
        std::fs::remove_file(cluster.local.data().join(lost)).unwrap();
    }
    cluster.local.start_runtime(false).unwrap();
    cluster.wait_until_balanced().unwrap();
    let moved = connect(&seed).ask(["GET", "foo"]).unwrap_err().to_string();
    let second = moved.strip_prefix("MOVED 12182 ").unwrap();
    let value = connect(second).ask(["GET", "foo"]).unwrap();
    assert_eq!(value.as_bytes(), Some(&b"kept"[..]));
}
