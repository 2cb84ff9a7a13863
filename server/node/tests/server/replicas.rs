//! Commands that need replicas, and commands that replicas reject.

use super::gate::Gate;
use super::support::{Site, bulk, converged, primary_with_replica, until};
use super::support::{wait_for_link, wait_for_replica};
use tandem_proto::value::Value;

#[test]
fn waitaof_counts_local_and_replica_syncs() {
    let (primary, _replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    client.ok(&["SET", "k", "v"]);
    let both = Value::Array(vec![Value::Integer(1), Value::Integer(1)]);
    assert_eq!(client.call(&["WAITAOF", "1", "1", "10000"]), both);
    let none = client.call(&["WAITAOF", "0", "5", "50"]);
    assert_eq!(none.as_elements().map(<[Value]>::len), Some(2));
    client.fails_saying(&["WAITAOF", "2", "0", "0"], "out of range");
    client.fails_saying(&["WAITAOF", "1", "0", "-1"], "negative");
}

#[test]
fn wait_returns_the_current_count_at_the_timeout() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.ok(&["SET", "k", "v"]);
    assert_eq!(client.integer(&["WAIT", "1", "30"]), 0);
    assert_eq!(client.integer(&["WAIT", "0", "0"]), 0);
}

#[test]
fn writes_are_refused_while_too_few_replicas_are_current() {
    let (primary, mut replica) = primary_with_replica(&["--hz", "50"]);
    let mut client = primary.client();
    let set = [
        "CONFIG",
        "SET",
        "min-replicas-to-write",
        "1",
        "min-replicas-max-lag",
        "10",
    ];
    client.ok(&set);
    client.ok(&["SET", "k", "1"]);
    let good = client.info("replication", "min_slaves_good_slaves");
    assert_eq!(good.as_deref(), Some("1"));
    replica.end();
    until("writes are refused", || {
        client.call(&["SET", "k", "2"]).as_error()
            == Some("NOREPLICAS Not enough good replicas to write.")
    });
    assert_eq!(client.call(&["GET", "k"]).as_str().map(str::len), Some(1));
    client.ok(&["MULTI"]);
    client.fails_with(&["SET", "k", "3"], "NOREPLICAS");
    client.fails_with(&["EXEC"], "EXECABORT");
    replica.begin();
    until("writes are accepted again", || {
        client.call(&["SET", "k", "4"]).as_error().is_none()
    });
}

#[test]
fn a_replica_refuses_writes_and_optionally_stale_reads() {
    let (mut primary, replica) = primary_with_replica(&["--hz", "50"]);
    primary.client().ok(&["SET", "k", "v"]);
    let mut client = replica.client();
    client.wait_for_value("k", "v");
    assert_eq!(
        client.error(&["SET", "k", "w"]),
        "READONLY You can't write against a read only replica."
    );
    client.ok(&["CONFIG", "SET", "replica-serve-stale-data", "no"]);
    assert_eq!(client.call(&["GET", "k"]), bulk("v"));
    primary.end();
    until("stale reads are refused", || {
        client.call(&["GET", "k"]).as_error()
            == Some(
                "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
            )
    });
    assert!(
        client
            .info("replication", "master_link_down_since_seconds")
            .is_some()
    );
    client.ok(&["CONFIG", "SET", "replica-serve-stale-data", "yes"]);
    assert_eq!(client.call(&["GET", "k"]), bulk("v"));
    client.ok(&["CONFIG", "SET", "replica-serve-stale-data", "no"]);
    primary.begin();
    wait_for_link(&replica);
    client.wait_for_value("k", "v");
}

#[test]
fn a_promoted_replica_keeps_the_data_and_writes() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    client.ok(&["SET", "k", "v"]);
    assert_eq!(client.integer(&["WAIT", "1", "10000"]), 1);
    let mut client = replica.client();
    client.ok(&["REPLICAOF", "NO", "ONE"]);
    assert_eq!(client.call(&["GET", "k"]), bulk("v"));
    client.ok(&["SET", "k", "w"]);
    assert_eq!(replica.status().epoch, primary.status().epoch.next());
}

#[test]
fn a_new_replica_shows_no_part_of_the_history() {
    let primary = Site::start(&[]);
    let mut client = primary.client();
    client.ok(&["SET", "revoked", "token"]);
    let fill = "for n = 1, 100 do redis.call('SET', ARGV[1] .. ':' .. n, n) end return 1";
    for round in 0..300 {
        client.integer(&["EVAL", fill, "0", &round.to_string()]);
    }
    client.integer(&["DEL", "revoked"]);
    let follow =
        |source: &Site| Site::start(&["--replicaof", "127.0.0.1", &source.port.to_string()]);
    let mut replica = follow(&primary);
    let chained = follow(&replica);
    replica.restart();
    let mut readers = [replica.client(), chained.client()];
    until("the replicas have all keys", || {
        let counts = readers.each_mut().map(|reader| {
            assert!(!reader.line("GET revoked").contains("token"));
            let count = reader.call(&["DBSIZE"]).as_integer();
            assert!(matches!(count, None | Some(0 | 30_000)), "{count:?}");
            count
        });
        counts == [Some(30_000); 2]
    });
}

#[test]
fn saves_answer_as_tools_expect() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.ok(&["SET", "k", "v"]);
    let before = client.integer(&["LASTSAVE"]);
    client.ok(&["SAVE"]);
    assert!(client.integer(&["LASTSAVE"]) >= before);
    assert_eq!(client.text(&["BGSAVE"]), "Background saving started");
    client.wait_for_info("persistence", "rdb_bgsave_in_progress", "0");
    assert_eq!(
        client.text(&["BGREWRITEAOF"]),
        "Background append only file rewriting started"
    );
    assert!(client.integer(&["MEMORY", "USAGE", "k"]) > 1);
    assert_eq!(client.call(&["MEMORY", "USAGE", "none"]), Value::Null);
}

#[test]
fn waitaof_makes_replicas_sync_at_once() {
    let (primary, _replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    // Periodic syncs are a second apart, so they cannot end three of these waits in a row.
    until("three writes in a row are synced promptly", || {
        (0..3).all(|_| {
            client.integer(&["INCR", "n"]);
            client.line("WAITAOF 1 1 200") == "[1 1]"
        })
    });
}

#[test]
fn a_read_blocks_on_a_replica_until_its_timeout_or_an_entry() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut reader = replica.client();
    reader.ask(&["XREAD", "BLOCK", "0", "STREAMS", "s", "0"]);
    replica
        .client()
        .expect(&[("XREAD BLOCK 1500 STREAMS s $", "nil")]);
    primary.client().expect(&[("XADD s 1-1 f v", "1-1")]);
    assert_eq!(reader.next_line(), "[[s [[1-1 [f v]]]]]");
}

#[test]
fn a_primary_and_its_promoted_replica_generate_different_stream_ids() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut old = primary.client();
    old.expect(&[("SET k v", "OK"), ("WAIT 1 60000", "1")]);
    let first = old.line("XADD a 5-* f v");
    let mut new = replica.client();
    new.ok(&["REPLICAOF", "NO", "ONE"]);
    let ids = [first, new.line("XADD b 5-* f v")];
    assert!(
        ids.iter().all(|id| id.starts_with("5-") && id != "5-0"),
        "{ids:?}"
    );
    assert_ne!(ids[0], ids[1]);
}

/// Starts a primary, and a replica that is stuck in a write of its log.
fn with_hung_replica(words: &[&str]) -> (Site, Site, Gate) {
    let gate = Gate::default();
    let primary = Site::start(&[]);
    let replica = Site::start_on(words, gate.machine());
    replica.follow(&primary);
    wait_for_replica(&primary, &replica);
    let mut client = primary.client();
    client.expect(&[("SET k 1", "OK"), ("WAIT 1 60000", "1")]);
    gate.hold_writes("db0/log");
    client.ok(&["SET", "k", "2"]);
    until("the replica writes its log", || gate.is_reached());
    (primary, replica, gate)
}

#[test]
fn a_replica_whose_disk_hangs_hears_its_primary_and_acknowledges_nothing() {
    let (primary, replica, gate) = with_hung_replica(&[]);
    let mut client = primary.client();
    let silence_ms = || replica.status().links[0].last_contact_ms;
    for _ in 0..3 {
        let mut last_ms = silence_ms();
        client.expect(&[("SET k 3", "OK"), ("WAIT 1 1", "0")]);
        until("the replica has heard its primary again", || {
            let now_ms = silence_ms();
            now_ms < std::mem::replace(&mut last_ms, now_ms)
        });
    }
    gate.open(None);
    client.expect(&[("WAIT 1 60000", "1")]);
}

#[test]
fn a_replica_works_off_a_backlog_with_its_events_in_order() {
    const BATCHES: usize = 40;
    const WRITES: usize = 100;
    // The second setting needs the state before each record.
    for (classes, event, keys) in [("E$", "set", 1_000), ("En", "new", BATCHES * WRITES)] {
        let words = ["--io-threads", "4", "--notify-keyspace-events", classes];
        let (primary, replica, gate) = with_hung_replica(&words);
        let channel = format!("__keyevent@0__:{event}");
        let mut subscriber = replica.client();
        subscriber.call(&["SUBSCRIBE", &channel]);
        let mut client = primary.client();
        let key = |number: usize| format!("key-{}", number % keys);
        for batch in 0..BATCHES {
            for number in batch * WRITES..(batch + 1) * WRITES {
                client.ask(&["SET", &key(number), &format!("{number:100}")]);
            }
            for _ in 0..WRITES {
                assert_eq!(client.next_line(), "OK");
            }
        }
        gate.open(None);
        for number in 0..BATCHES * WRITES {
            let expected = format!("[message {channel} {}]", key(number));
            assert_eq!(subscriber.next_line(), expected);
        }
        client.expect(&[("WAIT 1 60000", "1")]);
        converged(&primary, &replica);
    }
}
