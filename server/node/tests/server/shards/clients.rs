//! Clients whose state refers to a partition that leaves: watches, waits, caches and subscriptions.

use super::commands::{moved, replica_of, two_shards};
use super::{key_of, keys_of};
use crate::support::{Client, Site};
use std::net::TcpListener;
use tandem_proto::ShardId;
use tandem_proto::shards::slot_of;

#[test]
fn a_transaction_fails_if_its_partition_or_a_watched_one_has_left() {
    let (mut cluster, [one, two]) = two_shards();
    let (key, other) = (key_of(0), format!("SET {} 1", key_of(2)));
    let [mut queued, mut away, mut back] = [(); 3].map(|()| one.client());
    queued.expect(&[("MULTI", "OK"), (&format!("SET {key} 1"), "QUEUED")]);
    away.ok(&["WATCH", &key]);
    back.ok(&["WATCH", &key]);
    cluster.relocate(0, ShardId(1));
    queued.expect(&[
        ("EXEC", &moved(&key, &two)),
        ("EXEC", "ERR EXEC without MULTI"),
    ]);
    away.expect(&[("MULTI", "OK"), (&other, "QUEUED"), ("EXEC", "nil")]);
    cluster.relocate(0, ShardId(0));
    back.expect(&[("MULTI", "OK"), (&other, "QUEUED"), ("EXEC", "nil")]);
    back.ok(&["WATCH", &key]);
    back.expect(&[("MULTI", "OK"), (&other, "QUEUED"), ("EXEC", "[OK]")]);
}

#[test]
fn blocked_clients_and_subscribers_learn_that_their_partition_has_left() {
    let (mut cluster, [one, two]) = two_shards();
    let replica = replica_of(&one);
    let (key, staying) = (key_of(0), key_of(2));
    let [mut leaving, mut waiting] = [(); 2].map(|()| one.client());
    leaving.ask(&["BLPOP", &key, "0"]);
    waiting.ask(&["BLPOP", &staying, "0"]);
    one.wait_for_blocked(2);
    let mut subscribers = [&one, &replica].map(Site::client);
    for client in &mut subscribers {
        assert!(
            client
                .line(&format!("SSUBSCRIBE {key} {staying}"))
                .starts_with("CROSSSLOT")
        );
        client.expect(&[
            (
                &format!("SSUBSCRIBE {}", key_of(1)),
                &moved(&key_of(1), &two),
            ),
            (
                &format!("SSUBSCRIBE {key}"),
                &format!("[ssubscribe {key} 1]"),
            ),
            (
                &format!("SSUBSCRIBE {staying}"),
                &format!("[ssubscribe {staying} 2]"),
            ),
        ]);
    }
    cluster.relocate(0, ShardId(1));
    assert_eq!(leaving.next_line(), moved(&key, &two));
    one.client().expect(&[
        (&format!("SPUBLISH {key} x"), &moved(&key, &two)),
        (&format!("SPUBLISH {staying} x"), "1"),
        (&format!("RPUSH {staying} x"), "1"),
    ]);
    assert_eq!(waiting.next_line(), format!("[{staying} x]"));
    for client in &mut subscribers {
        assert_eq!(client.next_line(), format!("[sunsubscribe {key} 1]"));
    }
    assert_eq!(
        subscribers[0].next_line(),
        format!("[smessage {staying} x]")
    );
}

#[test]
fn a_copy_causes_no_events_and_a_departure_empties_caches() {
    let (mut cluster, [one, two]) = two_shards();
    let (key, own) = (key_of(0), key_of(3));
    one.client().ok(&["SET", &key, "1"]);
    let (mut cache, mut watcher, mut listener) = (one.client(), two.client(), two.client());
    for (client, mode) in [(&mut cache, "NOLOOP"), (&mut watcher, "BCAST")] {
        client.line("HELLO 3");
        client.ok(&["CLIENT", "TRACKING", "ON", mode]);
    }
    assert_eq!(cache.text(&["GET", &key]), "1");
    listener.ok(&["CONFIG", "SET", "notify-keyspace-events", "EA"]);
    listener.line("PSUBSCRIBE *");
    cluster.order(0, ShardId(1));
    cluster.await_phase(0, tandem_proto::shards::ArrivalPhase::Complete);
    assert_eq!(cache.next_line(), "[invalidate nil]");
    two.client().ok(&["SET", &own, "1"]);
    assert_eq!(
        listener.next_line(),
        format!("[pmessage * __keyevent@0__:set {own}]")
    );
    // A copy that begins with a full resync names no key.
    let mut lines = std::iter::repeat_with(|| watcher.next_line());
    let named = lines.find(|line| line != "[invalidate nil]");
    assert_eq!(named, Some(format!("[invalidate [{own}]]")));
}

#[test]
fn wait_does_not_depend_on_a_partition_that_has_left() {
    let (mut cluster, [one, _two]) = two_shards();
    let _replica = replica_of(&one);
    let mut client = one.client();
    for key in keys_of(0).take(3) {
        client.ok(&["SET", &key, "1"]);
    }
    for shard in [ShardId(1), ShardId(0)] {
        cluster.relocate(0, shard);
        client.ok(&["SET", &key_of(2), "1"]);
        assert_eq!(client.integer(&["WAIT", "1", "10000"]), 1);
    }
}

#[test]
fn migrate_keeps_a_key_whose_partition_leaves_meanwhile() {
    let (mut cluster, [one, two]) = two_shards();
    let (mut client, key) = (one.client(), key_of(0));
    let target = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = target.local_addr().unwrap().port().to_string();
    client.ok(&["SET", &key, "1"]);
    client.ask(&["MIGRATE", "127.0.0.1", &port, &key, "0", "20000"]);
    let mut target = Client::accept(&target);
    assert_eq!(target.next_line(), "[SELECT 0]");
    target.send(b"+OK\r\n");
    target.reply();
    cluster.relocate(0, ShardId(1));
    target.send(b"+OK\r\n");
    let refusal = client.next_line();
    assert!(refusal.starts_with("ERR the slot has moved"), "{refusal}");
    let count = format!("CLUSTER COUNTKEYSINSLOT {}", slot_of(key.as_bytes()));
    assert_eq!(two.client().line(&count), "1");
}
