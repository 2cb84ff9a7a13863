//! Two sharded clusters duplicate their partitions, while those move on both sides.

use super::{Cluster, Follower, PARTITIONS, address, await_cleanup, key_of, keys_of, words};
use crate::rw;
use crate::support::{Client, Site, converged, free_port, pair, until};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tandem_proto::ShardId;
use tandem_proto::shards::Shard;
use tandem_proto::status::duplication::{DuplicationStatus, Phase};
use tandem_proto::value::Value;
use tandem_support::stop::Stop;

pub(super) const KEY: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

fn sites<const N: usize>(server_ids: [&str; N]) -> [Site; N] {
    server_ids.map(|id| Site::start(&words(id)))
}

/// Starts the first shard of the cluster that is dialled. Returns it with its duplication port.
pub(super) fn dialled(server_id: &str) -> (Site, String) {
    let port = free_port().to_string();
    let words = [&words(server_id)[..], &["--duplication-port", &port]].concat();
    (Site::start(&words), port)
}

/// Names two clusters, makes `east` dial `west`, and adds the duplications of all partitions.
fn introduce(east: &Site, west: &Site, port: &str) {
    east.client().ok(&["DUP", "CLUSTER", "east"]);
    west.client().ok(&["DUP", "CLUSTER", "west"]);
    let dial = format!("DUP REMOTE west KEY {KEY} DIAL 127.0.0.1 {port}");
    east.client().expect(&[(&dial, "OK")]);
    west.client().ok(&["DUP", "REMOTE", "east", "KEY", KEY]);
    for_all(east, "ADD", &["west"]);
    for_all(west, "ADD", &["east"]);
}

/// Repeats one `DUP` command for all partitions until it is accepted.
pub(super) fn for_all(gateway: &Site, verb: &str, rest: &[&str]) {
    let all = (0..PARTITIONS).map(|it| format!("{verb} {it} {}", rest.join(" ")));
    let line = format!("DUP {}", all.collect::<Vec<_>>().join(" AND "));
    until(&line, || {
        let reply = gateway.client().line(&line);
        assert!(
            reply.contains("OK") || reply.contains("TRYAGAIN"),
            "{reply}"
        );
        !reply.contains("TRYAGAIN")
    });
}

fn duplications(gateway: &Site) -> Vec<DuplicationStatus> {
    gateway.status().cluster.expect("a name").duplications
}

fn await_streaming(gateway: &Site) {
    until("all partitions stream", || {
        let streams = |it: &DuplicationStatus| it.phase == Phase::Log && it.reason.is_empty();
        duplications(gateway).iter().all(streams)
    });
}

fn connect(east: &Site, west: &Site, port: &str) {
    introduce(east, west, port);
    await_streaming(east);
    await_streaming(west);
}

pub(super) fn await_value(site: &Site, key: &str, value: &str) {
    until(&format!("{key} is {value}"), || {
        Follower::new(site.port).call(&["GET", key]).as_str() == Some(value)
    });
}

fn is_readonly(reply: &Value) -> bool {
    matches!(reply, Value::Error(text) if text.starts_with("READONLY"))
}

/// Repeats `step` in another thread while `change` runs.
fn during(change: impl FnOnce(), mut step: impl FnMut() + Send) {
    let is_over = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            while !is_over.load(Ordering::Relaxed) {
                step();
                std::thread::sleep(Duration::from_millis(2));
            }
        });
        let _stop = Stop(is_over);
        change();
    });
}

#[test]
#[ignore = "long"]
fn two_and_three_shards_converge_while_partitions_move_on_both_sides() {
    let ([e0, e1, e2, w1, w2], (w0, port)) = (sites(["1", "2", "3", "12", "13"]), dialled("11"));
    let mut east = Cluster::named("east", &[&e0, &e1]);
    let mut west = Cluster::named("west", &[&w0, &w1, &w2]);
    let keys: Vec<String> = (0..PARTITIONS).map(key_of).collect();
    for key in &keys {
        Follower::new(e0.port).call(&["SET", key, "100"]);
    }
    connect(&e0, &w0, &port);
    let mut clients: Vec<_> = keys
        .iter()
        .flat_map(|key| [e0.port, w0.port].map(|port| (key, Follower::new(port))))
        .collect();
    let mut sum = 100;
    let traffic = || [&e0, &w0].map(|it| duplications(it)[3].traffic);
    let mut failures_before = [0; 2];
    let moves = || {
        until("partition 3 is sent in both directions", || {
            traffic()
                .iter()
                .all(|it| it.shipped_records.min(it.received_records) > 0)
        });
        failures_before = traffic().map(|it| it.failures);
        let added = east.add_shard(&e2);
        east.relocate(1, added);
        west.relocate(1, ShardId(0));
        east.order(0, ShardId(1));
        west.order(0, ShardId(2));
        east.complete(0);
        west.complete(0);
        east.relocate(1, ShardId(0));
    };
    during(moves, || {
        for (key, client) in &mut clients {
            let reply = client.call(&["INCR", key]);
            assert!(matches!(reply, Value::Integer(_)), "{reply:?}");
        }
        sum += 2;
    });
    for gateway in [&e0, &w0] {
        for key in &keys {
            await_value(gateway, key, &sum.to_string());
        }
        await_streaming(gateway);
        until("everything is confirmed", || {
            let is_confirmed = |it: &DuplicationStatus| it.confirmed >= Some(sum - 100);
            duplications(gateway).iter().all(is_confirmed)
        });
        assert!(
            duplications(gateway)
                .iter()
                .all(|it| it.traffic.copies == 0)
        );
    }

    let failures = traffic().map(|it| it.failures);
    assert_eq!(failures, failures_before, "partition 3 has not moved");

    // Cleaning up waits for the members, which must be the shards that have the partition now.
    let expiring = keys_of(0).nth(1).unwrap();
    e1.client().ok(&["SET", &expiring, "1", "EX", "600"]);
    await_value(&w2, &expiring, "1");
    assert_eq!(e1.client().integer(&["PEXPIRE", &expiring, "1"]), 1);
    assert_eq!(e1.client().integer(&["DEL", &keys[0]]), 1);
    await_cleanup(&e1);
    await_cleanup(&w2);
}

#[test]
#[ignore = "long"]
fn one_cluster_writes_at_a_time_through_switchovers_and_moves() {
    let (master, other) = pair(&super::SHARD);
    let ([e0, added, w1], (w0, port)) = (sites(["3", "4", "12"]), dialled("11"));
    let mut east = Cluster::named("east", &[&e0, &master]);
    let mut west = Cluster::named("west", &[&w0, &w1]);
    connect(&e0, &w0, &port);
    let key = key_of(1);
    let is_closed = |site: &Site| {
        is_readonly(&Follower::new(site.port).call(&["DEL", &keys_of(1).nth(1).unwrap()]))
    };
    for_all(&e0, "WRITER", &["east"]);
    until("west is closed", || is_closed(&w0));

    // Two writers, or a new one that lacks a write, would repeat a number.
    let (mut clients, mut count) = ([e0.port, w0.port].map(Follower::new), 0);
    let changes = || {
        let number = east.add_shard(&added);
        for (writer, gateway, to) in [
            ("west", &w0, (number, ShardId(0))),
            ("east", &e0, (ShardId(1), ShardId(1))),
        ] {
            east.order(1, to.0);
            west.order(1, to.1);
            for_all(&e0, "WRITER", &[writer]);
            east.complete(1);
            west.complete(1);
            until("the new writer is open", || !is_closed(gateway));
        }
    };
    during(changes, || {
        for client in &mut clients {
            let reply = client.call(&["INCR", &key]);
            if !is_readonly(&reply) {
                count += 1;
                assert_eq!(reply, Value::Integer(count));
            }
        }
    });
    assert!(is_closed(&w0));
    for site in [&w0, &other] {
        await_value(site, &key, &count.to_string());
    }
}

#[test]
fn a_new_shard_gets_no_partition_before_it_has_the_duplications() {
    let ([mut e0, e1, e2], (w0, port)) = (sites(["1", "2", "3"]), dialled("11"));
    let mut east = Cluster::named("east", &[&e0, &e1]);
    Cluster::named("west", &[&w0]);
    connect(&e0, &w0, &port);
    for_all(&e0, "WRITER", &["west"]);
    let write = |site: &Site| site.client().call(&["SET", &key_of(1), "1"]);
    until("east is closed", || is_readonly(&write(&e1)));
    e0.end();
    let shard = Shard {
        primary: address(e2.port),
        replicas: None,
    };
    east.map.shards.insert(ShardId(2), shard);
    east.map.partitions[1].to = Some(ShardId(2));
    east.map.epoch += 1;
    assert_eq!(
        [1, 2].map(|it| east.send(ShardId(it)).as_str() == Some("OK")),
        [true; 2]
    );
    until("the move waits", || {
        east.status(ShardId(2)).arrivals[&1]
            .reason
            .contains("the duplications")
    });
    e0.begin();
    east.publish();
    east.complete(1);
    assert!(is_readonly(&write(&e2)));
}

#[test]
fn a_duplication_continues_after_failovers_of_the_gateway_and_of_another_shard() {
    let ([mut e0, mut e1], (w0, port)) = (sites(["1", "2"]), dialled("11"));
    let replicas = [&e0, &e1].map(|primary| primary.start_replica(&super::SHARD));
    let mut east = Cluster::named("east", &[&e0, &e1]);
    Cluster::named("west", &[&w0]);
    connect(&e0, &w0, &port);
    converged(&e1, &replicas[1]);
    e1.end();
    for (gateway, reason) in [(&e0, "shard 1 is not"), (&w0, "in east, shard 1 is not")] {
        until("the shard is missed", || {
            duplications(gateway)[1].reason.starts_with(reason)
        });
        gateway
            .client()
            .fails_saying(&["DUP", "WRITER", "0", "west"], "shard 1 is not connected");
    }
    w0.client().ok(&["SET", &key_of(0), "flows"]);
    w0.client().ok(&["SET", &key_of(1), "waits"]);
    await_value(&e0, &key_of(0), "flows");

    converged(&e0, &replicas[0]);
    e0.end();
    for (shard, replica) in east.map.shards.values_mut().zip(&replicas) {
        replica.client().ok(&["REPLICAOF", "NO", "ONE"]);
        shard.primary = address(replica.port);
    }
    east.publish();
    await_value(&replicas[1], &key_of(1), "waits");
    replicas[1].client().ok(&["SET", &key_of(3), "later"]);
    await_value(&w0, &key_of(3), "later");
    await_streaming(&w0);
}

#[test]
fn clusters_that_would_misplace_keys_are_refused() {
    let refusal = |east: &Site, west: &Site, port: &str, reason: &str| {
        introduce(east, west, port);
        for site in [east, west] {
            until(reason, || duplications(site)[0].reason.contains(reason));
            assert_eq!(duplications(site)[0].phase, Phase::Prepare);
        }
    };
    let (plain, (w0, port)) = (Site::start(&["--server-id", "1"]), dialled("11"));
    w0.client().fails_saying(&["DUP", "LIST"], "no map yet");
    Cluster::named("west", &[&w0]);
    refusal(&plain, &w0, &port, "is not sharded");

    let ([e0, e1], (w0, port)) = (sites(["1", "2"]), dialled("11"));
    Cluster::named("same", &[&e0, &e1]);
    Cluster::named("same", &[&w0]);
    refusal(&e0, &w0, &port, "the same map id");
    let error =
        |client: &mut Client, line: &str| client.error(&line.split(' ').collect::<Vec<_>>());
    assert!(error(&mut e0.client(), "DUP ADD 0 west TARGET 1").contains("leave out TARGET"));
    let before = duplications(&e0)[0].id;
    let partly_wrong = format!("DUP REMOVE 0 {before} AND REMOVE 1 0");
    assert!(error(&mut e0.client(), &partly_wrong).contains("not found"));
    assert_eq!(duplications(&e0)[0].id, before);
    assert!(error(&mut e0.client(), "DUP FORGET west AND LIST").contains("AND joins only"));
    assert!(error(&mut e0.client(), "DUP FORGET west AND").contains("unknown subcommand"));
    assert!(error(&mut e1.client(), "DUP CLUSTER east").contains("shard 0"));
    assert!(error(&mut e1.client(), "TANDEM SHARDS RELAY other 1").contains("does not take"));
}

#[test]
#[ignore = "long"]
fn no_partition_starts_while_both_clusters_have_data_in_any() {
    let ([e0, e1], (w0, port)) = (sites(["1", "2"]), dialled("11"));
    Cluster::named("east", &[&e0, &e1]);
    Cluster::named("west", &[&w0]);
    e1.client().ok(&["SET", &key_of(1), "kept"]);
    w0.client().ok(&["SET", &key_of(2), "stray"]);
    introduce(&e0, &w0, &port);
    for gateway in [&e0, &w0] {
        until("all partitions are refused", || {
            let is_refused = |it: &DuplicationStatus| it.reason.contains("both have data");
            duplications(gateway).iter().all(is_refused)
        });
    }
    w0.client().ok(&["FLUSHALL"]);
    for_all(&w0, "ADD", &["east", "MERGE"]);
    await_streaming(&e0);
    for gateway in [&w0, &e0] {
        await_value(gateway, &key_of(1), "kept");
    }
    assert_eq!(e0.client().integer(&["EXISTS", &key_of(2)]), 0);
}

#[test]
fn a_sharded_standby_gets_the_users_turns_clients_away_and_reconnects() {
    let start = |id| {
        let more = ["--rw-port", "auto", "--rw-port-writer-only", "yes"];
        Site::start(&[&words(id)[..], &more].concat())
    };
    let ([e0, e1], (w0, port), w1) = (sites(["1", "2"]), dialled("11"), start("12"));
    Cluster::named("east", &[&e0, &e1]);
    Cluster::named("west", &[&w0, &w1]);
    e1.client().ok(&["SET", &key_of(1), "1"]);
    e1.client().ok(&["ACL", "SETUSER", "app", "on", ">secret"]);
    connect(&e0, &w0, &port);
    e0.client().ok(&["DUP", "SHARE", "west", "USERS"]);
    w0.client().ok(&["DUP", "SHARE", "east", "USERS"]);
    until("the user has arrived", || w1.knows_user("app"));
    e1.client().integer(&["ACL", "DELUSER", "app"]);
    until("the user is deleted", || !w1.knows_user("app"));

    for_all(&e0, "WRITER", &["east"]);
    rw::open(&w1, 1);
    let rw_port = rw::rw_port(&w1);
    until("clients are turned away", || {
        let mut client = Client::connect(rw_port);
        client.ask(&["PING"]);
        client.next_reply().is_some_and(|it| is_readonly(&it))
    });
    crate::support::status(&mut Client::connect(rw_port));

    for one in duplications(&w0) {
        let line = format!("DUP REMOVE {} {}", one.terms.database, one.id);
        w0.client().expect(&[(&line, "OK")]);
    }
    e1.client().ok(&["SET", &key_of(1), "2"]);
    for_all(&w0, "ADD", &["east", "WRITER", "east"]);
    await_streaming(&w0);
    await_value(&w0, &key_of(1), "2");
}
