//! Background tasks: sweeping, heartbeats, and closing origins.

mod late_writes;

use super::support::{Client, Site, bulk, converged, free_port, pair, primary_with_replica, until};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};
use tandem_proto::status::InstanceStatus;
use tandem_proto::value::Value;
use tandem_proto::{Epoch, ServerId, StoredDatabase};

fn keyspace(site: &Site) -> Option<String> {
    site.client().info("keyspace", "db0")
}

/// Whether no state remains of a key, except for an absence.
fn is_forgotten(site: &Site, key: &str) -> bool {
    site.client().call(&["DEBUG", "OBJECT", key]).as_error() == Some("ERR no such key")
}

fn wait_until_forgotten(sites: &[&Site], key: &str) {
    until(&format!("nothing is left of {key}"), || {
        sites.iter().all(|site| is_forgotten(site, key))
    });
}

#[test]
fn a_standalone_primary_sweeps_expired_keys() {
    let mut site = Site::start(&["--hz", "100"]);
    let mut client = site.client();
    for n in 0..300 {
        client.ok(&["SET", &format!("k{n}"), "v", "PX", "30"]);
    }
    client.ok(&["SET", "stays", "v"]);
    assert_eq!(client.integer(&["HSET", "h", "f", "v"]), 1);
    assert_eq!(client.integer(&["PEXPIRE", "h", "30"]), 1);
    until("all are swept", || {
        keyspace(&site).as_deref() == Some("keys=1,expires=0,avg_ttl=0")
    });
    client.wait_for_info("stats", "expired_keys", "301");
    site.restart();
    assert_eq!(site.client().integer(&["DBSIZE"]), 1);
}

#[test]
fn expired_keys_that_are_only_on_disk_are_swept_too() {
    let mut site = Site::start(&["--hz", "100"]);
    let mut client = site.client();
    let _expiry = site.hold("expiry");
    for n in 0..50 {
        // The longer values are removed through their stubs.
        client.ok(&["SET", &format!("k{n}"), &"v".repeat(20 * n), "PX", "1"]);
    }
    client.ok(&["DEBUG", "CHECKPOINT"]);
    site.restart();
    until("all are swept", || {
        site.number("stats", "expired_keys") == 50
    });
    assert_eq!(keyspace(&site), None);
    assert!(is_forgotten(&site, "k7"));
    assert!(is_forgotten(&site, "k49"));
}

#[test]
fn a_replica_hides_expired_keys_and_leaves_sweeping_to_its_primary() {
    let (primary, replica) = primary_with_replica(&["--hz", "100"]);
    let mut client = primary.client();
    client.ok(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]);
    client.ok(&["SET", "k", "v", "PX", "20"]);
    assert_eq!(client.integer(&["WAIT", "1", "10000"]), 1);
    let mut reader = replica.client();
    until("the key is hidden", || {
        reader.call(&["GET", "k"]) == Value::Null
    });
    until("the key is not counted", || keyspace(&replica).is_none());
    assert!(!is_forgotten(&replica, "k"), "but the key is still stored");
    client.ok(&["DEBUG", "SET-ACTIVE-EXPIRE", "1"]);
    wait_until_forgotten(&[&primary, &replica], "k");
    assert_eq!(replica.number("stats", "expired_keys"), 0);
}

#[test]
fn an_idle_master_writes_heartbeats_while_the_other_waits_to_sweep_and_then_is_silent() {
    let (one, two) = pair(&["--hz", "50"]);
    one.client().ok(&["SET", "k", "v"]);
    until("the write arrives", || keyspace(&two).is_some());
    assert_eq!(one.client().integer(&["PEXPIRE", "k", "100"]), 1);
    wait_until_forgotten(&[&one, &two], "k");
    assert!(two.number("tandem", "heartbeats_written") >= 1);
    one.client().wait_for_info("stats", "expired_keys", "1");
    assert_eq!(
        two.number("stats", "expired_keys"),
        0,
        "the writer of the end sweeps"
    );
    converged(&one, &two);
    let heartbeats =
        || one.number("tandem", "heartbeats_written") + two.number("tandem", "heartbeats_written");
    // A heartbeat must not cause another one.
    let mut tasks = [one.hold("heartbeat"), two.hold("heartbeat")];
    let is_quiet = |_| {
        let before = heartbeats();
        for task in &mut tasks {
            task.step().expect("a step");
            converged(&one, &two);
        }
        heartbeats() == before
    };
    assert!((0..5).any(is_quiet), "heartbeats never stop");
}

#[test]
fn keys_that_an_absent_master_may_have_renewed_are_kept_until_it_returns() {
    let (one, mut two) = pair(&["--hz", "50", "--member-absence-bound", "1"]);
    two.client().ok(&["SET", "theirs", "v"]);
    until("the write arrives", || keyspace(&one).is_some());
    let mut client = one.client();
    client.ok(&["SET", "k", "v"]);
    converged(&one, &two);
    two.end();
    assert_eq!(client.integer(&["PEXPIRE", "k", "300"]), 1);
    until("the key is hidden", || {
        client.call(&["GET", "k"]) == Value::Null
    });
    until("the key is not counted", || {
        client.integer(&["DBSIZE"]) == 1
    });
    client.ok(&["SET", "later", "v", "PX", "2000"]);
    wait_until_forgotten(&[&one], "later");
    assert!(
        !is_forgotten(&one, "k"),
        "the sweep waits for the other master beyond the bound"
    );
    two.begin();
    wait_until_forgotten(&[&one, &two], "k");
    assert_eq!(client.call(&["GET", "theirs"]), bulk("v"));
}

#[test]
fn keys_that_an_absent_master_never_received_are_swept_without_it() {
    let (one, mut two) = pair(&["--hz", "50"]);
    one.client().ok(&["SET", "stays", "v"]);
    converged(&one, &two);
    two.end();
    let mut client = one.client();
    until("the link is down", || {
        client.info("doublemaster", "repl_state").as_deref() != Some("3")
    });
    for n in 0..2_000 {
        client.ask(&["SET", &format!("k{n}"), "v", "PX", "100"]);
    }
    (0..2_000).for_each(|_| drop(client.reply()));
    until("nothing is left of them", || {
        (0..2_000)
            .step_by(97)
            .all(|n| is_forgotten(&one, &format!("k{n}")))
    });
    until("the sweep has passed the other keys, too", || {
        client.integer(&["DBSIZE"]) == 1 && one.number("stats", "expired_keys") == 2_000
    });
    assert_eq!(client.call(&["RANDOMKEY"]), bulk("stays"));
}

#[test]
fn a_key_whose_ttl_is_extended_during_a_partition_is_kept() {
    let (one, two) = pair(&["--hz", "50"]);
    let mut client = one.client();
    client.ok(&["MSET", "session", "v", "over", "v"]);
    converged(&one, &two);
    let nowhere = free_port();
    one.set_peer(nowhere, "2", &[]);
    two.set_peer(nowhere, "1", &[]);
    assert_eq!(client.integer(&["PEXPIRE", "session", "100"]), 1);
    assert_eq!(client.integer(&["PEXPIRE", "over", "100"]), 1);
    assert_eq!(two.client().integer(&["EXPIRE", "session", "60"]), 1);
    until("both are past the end that is known here", || {
        client.integer(&["DBSIZE"]) == 0
    });
    assert_eq!(client.call(&["GET", "session"]), Value::Null);
    one.set_peer(two.port, "2", &[]);
    two.set_peer(one.port, "1", &[]);
    client.wait_for_value("session", "v");
    wait_until_forgotten(&[&one, &two], "over");
    converged(&one, &two);
    assert_eq!(client.integer(&["DBSIZE"]), 1);
}

/// Returns a failed primary, and its promoted replica on which `lease` and `session` have expired. Only the failed
/// primary has the writes that extended `lease` and added to `session`.
fn failed_with_last_writes(words: &[&str]) -> (Site, Site) {
    let (mut failed, mut successor) = primary_with_replica(words);
    let mut client = failed.client();
    client.expect(&[("SET lease x", "OK"), ("HSET session user ann", "1")]);
    assert_eq!(client.integer(&["WAIT", "1", "10000"]), 1);
    successor.end();
    client.expect(&[("EXPIRE lease 1000", "1"), ("HSET session admin 1", "1")]);
    failed.end();
    successor.begin();
    let mut client = successor.client();
    client.expect(&[
        ("REPLICAOF NO ONE", "OK"),
        ("PEXPIRE lease 1", "1"),
        ("PEXPIRE session 1", "1"),
        ("SET new v PX 300", "OK"),
    ]);
    until("a key that the failed primary cannot know is swept", || {
        is_forgotten(&successor, "new")
    });
    (failed, successor)
}

#[test]
fn expired_keys_wait_for_the_last_writes_of_a_failed_primary() {
    let (mut failed, successor) = failed_with_last_writes(&["--hz", "50"]);
    assert!(!is_forgotten(&successor, "session"));
    failed.begin();
    failed.follow(&successor);
    let mut client = successor.client();
    until("the extension holds", || client.line("GET lease") == "x");
    wait_until_forgotten(&[&successor, &failed], "session");
    assert!(client.integer(&["TTL", "lease"]) > 900);
}

#[test]
fn expired_keys_do_not_wait_for_a_failed_primary_that_was_removed() {
    let (_failed, successor) = failed_with_last_writes(&["--hz", "50"]);
    assert!(!is_forgotten(&successor, "session"));
    successor.client().ok(&["TANDEM", "INSTANCES"]);
    until("both are swept", || {
        is_forgotten(&successor, "session") && is_forgotten(&successor, "lease")
    });
}

/// Counters that both masters write to.
const COUNTERS: usize = 20_000;

#[test]
#[ignore = "long"]
fn a_flush_of_counters_that_both_masters_increment_completes_and_leaves_nothing() {
    let (one, two) = pair(&["--hz", "50"]);
    for site in [&one, &two] {
        let mut client = site.client();
        for batch in 0..COUNTERS / 1_000 {
            let names = (0..1_000).map(|n| format!("c{}", batch * 1_000 + n));
            names.for_each(|name| client.ask(&["INCR", &name]));
            (0..1_000).for_each(|_| drop(client.reply()));
        }
    }
    until("both have both", || {
        let last = format!("c{}", COUNTERS - 1);
        let counts = |site: &Site| site.client().call(&["GET", &last]) == bulk("2");
        counts(&one) && counts(&two)
    });
    one.client().ok(&["FLUSHALL"]);
    until("nothing is left of them", || {
        [&one, &two].iter().all(|site| {
            keyspace(site).is_none() && is_forgotten(site, "c0") && is_forgotten(site, "c777")
        })
    });
    count(&mut two.client(), "c7", 1);
    one.client().wait_for_value("c7", "1");
    converged(&one, &two);
}

fn count(client: &mut Client, key: &str, times: usize) {
    for _ in 0..times {
        client.integer(&["INCR", key]);
    }
}

#[test]
fn dead_contributions_to_counters_are_removed_on_both_masters() {
    let (one, two) = pair(&["--hz", "50"]);
    count(&mut one.client(), "c", 3);
    two.client().wait_for_value("c", "3");
    count(&mut two.client(), "c", 2);
    one.client().wait_for_value("c", "5");
    assert_eq!(two.client().integer(&["DEL", "c"]), 1);
    wait_until_forgotten(&[&one, &two], "c");
    count(&mut one.client(), "c", 1);
    two.client().wait_for_value("c", "1");
}

#[test]
fn earlier_origins_are_closed_and_nothing_waits_for_them() {
    let (mut one, two) = pair(&["--hz", "50"]);
    count(&mut one.client(), "c", 3);
    two.client().wait_for_value("c", "3");
    one.restart();
    until("the old origin is closed", || {
        one.number("tandem", "lives_closed") >= 1
    });
    two.wait_for_peer();
    assert_eq!(two.client().integer(&["DEL", "c"]), 1);
    wait_until_forgotten(&[&one, &two], "c");
    converged(&one, &two);
}

#[test]
fn a_running_group_is_renumbered_and_its_earlier_origins_are_closed() {
    let (one, two) = pair(&["--hz", "50"]);
    let replica = one.start_replica(&["--hz", "50"]);
    count(&mut one.client(), "c", 3);
    two.client().wait_for_value("c", "3");
    one.client()
        .ok(&["CONFIG", "SET", "server-id", "2000000071"]);
    let told = ["CONFIG", "SET", "double-master-server-id", "2000000071"];
    two.client().ok(&told);
    one.wait_for_peer();
    two.wait_for_peer();
    until("the replica has the new number", || {
        replica.status().server_id == ServerId(2_000_000_071)
    });
    assert_eq!(one.status().members, [2_000_000_071, 2].map(ServerId));
    assert_eq!(two.client().integer(&["DEL", "c"]), 1);
    wait_until_forgotten(&[&one, &two, &replica], "c");
    count(&mut one.client(), "c", 1);
    count(&mut two.client(), "c", 1);
    until("all count on", || {
        let all = [&one, &two, &replica];
        all.iter()
            .all(|site| site.client().call(&["GET", "c"]) == bulk("2"))
    });
    converged(&one, &replica);
}

#[test]
fn a_new_master_closes_the_origins_of_the_lost_one_and_a_third_one_is_refused() {
    let (mut one, two) = pair(&["--hz", "50"]);
    count(&mut one.client(), "c", 3);
    two.client().wait_for_value("c", "3");
    let port = two.port_text();
    let as_one = ["--server-id", "1", "--hz", "50", "--double-master-ip"];
    let of_two = ["127.0.0.1", "--double-master-port", &port];
    let words = [&as_one[..], &of_two, &["--double-master-server-id", "2"]].concat();
    let third = Site::start(&words);
    until("the third master is refused", || {
        let link = third.status().links.pop();
        link.is_some_and(|link| link.reason.contains("server id 1 is that of"))
    });
    drop(third);
    one.end();
    until("the link is down", || {
        two.client().info("doublemaster", "repl_state").as_deref() != Some("3")
    });
    let new = Site::start(&words);
    let told = ["CONFIG", "SET", "double-master-port", &new.port_text()];
    two.client().ok(&told);
    until("the lost master's origin is closed", || {
        new.number("tandem", "lives_closed") >= 1
    });
    assert_eq!(two.client().integer(&["DEL", "c"]), 1);
    wait_until_forgotten(&[&new, &two], "c");
}

#[test]
fn the_status_summarises_old_origins_and_still_counts_their_records() {
    const LIVES: u64 = 100;
    let (one, two) = pair(&["--hz", "50"]);
    let database = one.database(StoredDatabase(0));
    let mut earlier = Vec::new();
    for incarnation in 1..=LIVES {
        let life = tandem_merge::Origin {
            server_id: ServerId(1),
            epoch: Epoch::NONE,
            incarnation,
        };
        database.begin_origin(life);
        let closes = std::mem::replace(&mut earlier, vec![life]);
        database.append_heartbeat(0, true, &closes).expect("writes");
    }
    one.client().ok(&["SET", "k", "v"]);
    converged(&one, &two);
    let text = two.client().text(&["TANDEM", "STATUS", "FULL"]);
    let full: InstanceStatus = serde_json::from_str(&text).expect("a status");
    let of_one = |status: &InstanceStatus| -> (usize, u64) {
        let rows = status.databases[0].version_vector.iter();
        let rows = rows.filter(|row| row.server_id == ServerId(1) && row.epoch == Epoch::NONE);
        rows.fold((0, 0), |(count, sum), row| (count + 1, sum + row.high))
    };
    // The write follows the mark of the level.
    assert_eq!(of_one(&full), (100, LIVES + 2));
    for site in [&one, &two] {
        // 80 origins in one row, 19 other closed ones, and the current one.
        assert_eq!(of_one(&site.status()), (21, LIVES + 2));
    }
    let status = two.status();
    let mut rows = full.rows_to_compare(&status);
    assert!(rows.all(|(row, held)| held.is_some_and(|held| held.high >= row.high)));
}

#[test]
fn an_origin_from_before_the_server_had_an_id_is_closed() {
    let mut site = Site::start(&["--hz", "50"]);
    count(&mut site.client(), "c", 1);
    site.configure(&["--server-id", "5"]);
    site.restart();
    until("the earlier origin is closed", || {
        site.number("tandem", "lives_closed") == 1
    });
}

#[test]
fn a_clock_far_ahead_raises_an_alarm() {
    let (one, two) = pair(&["--max-clock-skew", "1"]);
    let database = two.database(StoredDatabase(0));
    let ahead = tandem_instance::base::machine::wall_ms() + 60_000;
    let wall = tandem_merge::stamp::stamp_of_ms(ahead);
    let receipt = database
        .append_heartbeat(wall, false, &[])
        .expect("a heartbeat");
    database.flush(receipt.lsn).expect("flushes");
    two.client().ok(&["SET", "k", "v"]);
    until("the alarm", || {
        one.number("tandem", "clock_skew_alarm") == 1
    });
    let skew = one.number("tandem", "clock_skew_ms");
    assert!((30_000..=61_000).contains(&skew), "{skew}");
    assert!(one.status().clock_skew_ms > 30_000);
    one.client().ok(&["SET", "k", "w"]);
    converged(&one, &two);
}

#[test]
#[ignore = "long"]
fn memory_stays_within_its_bound_and_every_key_is_still_there() {
    let mut site = Site::start(&["--hz", "100", "--maxmemory", "24mb"]);
    let mut client = site.client();
    let value = "x".repeat(10_000);
    for n in 0..4_000 {
        client.ok(&["SET", &format!("k{n}"), &value]);
    }
    let budget = (24 << 20) - (8 << 20);
    until("cold keys are only on disk", || {
        site.number("memory", "used_memory") <= budget
    });
    assert_eq!(client.integer(&["DBSIZE"]), 4_000);
    for n in (0..4_000).step_by(37) {
        assert_eq!(client.integer(&["STRLEN", &format!("k{n}")]), 10_000);
    }
    assert_eq!(site.number("stats", "evicted_keys"), 0);
    let digest = client.text(&["DEBUG", "DIGEST"]);
    site.restart();
    assert_eq!(site.client().text(&["DEBUG", "DIGEST"]), digest);
}

#[test]
fn no_origin_is_closed_while_an_instance_of_the_group_is_absent_unless_it_is_gone_for_good() {
    let (mut primary, mut replica) = primary_with_replica(&["--hz", "50"]);
    primary.client().ok(&["SET", "k", "v"]);
    primary.wait_for_stored(&replica.status().instance_id);
    replica.end();
    primary.restart();
    primary.client().ok(&["SET", "k", "w"]);
    let mut heartbeat = primary.hold("heartbeat");
    heartbeat.step().expect("a step");
    assert_eq!(primary.number("tandem", "lives_closed"), 0);
    primary.client().ok(&["TANDEM", "INSTANCES"]);
    heartbeat.step().expect("a step");
    assert_eq!(primary.number("tandem", "lives_closed"), 1);
}

#[test]
fn segments_older_than_the_configured_retention_are_removed() {
    let site = Site::start(&["--binlog-file-size", "1mb", "--expire-logs-nums", "100"]);
    let mut client = site.client();
    let value = "x".repeat(1 << 20);
    for n in 0..14 {
        client.ok(&["SET", &format!("k{n}"), &value]);
    }
    client.ok(&["DEBUG", "CHECKPOINT"]);
    let segments = || -> Vec<PathBuf> {
        let listed = std::fs::read_dir(site.directory().join("db0/log")).expect("a log");
        let mut paths: Vec<_> = listed.map(|one| one.expect("a file").path()).collect();
        paths.sort();
        paths
    };
    let all = segments();
    assert!(all.len() > 12, "{all:?}");
    let old = SystemTime::now() - Duration::from_hours(24 * 5);
    for path in &all[..2] {
        let file = std::fs::File::options().write(true).open(path);
        file.expect("opens").set_modified(old).expect("is set");
    }
    client.ok(&["CONFIG", "SET", "hz", "100"]);
    client.ok(&["CONFIG", "SET", "expire-logs-days", "4"]);
    until("the old ones are removed", || {
        // A segment may have been preallocated in the meantime.
        segments().starts_with(&all[2..])
    });
}

#[test]
#[ignore = "long"]
fn many_writes_to_keys_on_the_disk_start_a_checkpoint_although_the_log_is_short() {
    let mut site = Site::start(&[]);
    let write = |site: &Site| {
        let mut client = site.client();
        for batch in 0..30 {
            let pairs = (0..1000).flat_map(|key| [format!("{batch}:{key}"), "1".to_owned()]);
            client.ok(&["MSET".to_owned()]
                .into_iter()
                .chain(pairs)
                .collect::<Vec<_>>());
        }
    };
    write(&site);
    site.client().ok(&["SAVE"]);
    site.restart();
    let before = site.database(StoredDatabase(0)).log.written();
    write(&site);
    until("a checkpoint", || {
        site.database(StoredDatabase(0)).replay_from() > before
    });
}
