//! INFO and ROLE as tools parse them.

use super::support::{Site, bulk, pair, primary_with_replica, until};
use std::collections::BTreeMap;
use tandem_proto::value::Value;

/// Parses the fields of a section. Panics on a line that is neither a field nor a header.
fn fields(text: &str) -> BTreeMap<String, String> {
    let mut fields = BTreeMap::new();
    for line in text.lines() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = line.split_once(':').expect("name:value");
        fields.insert(name.to_owned(), value.to_owned());
    }
    fields
}

#[test]
fn a_primary_lists_its_replicas_and_they_name_it() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    for n in 0..20 {
        client.ok(&["SET", &format!("k{n}"), "v"]);
    }
    assert_eq!(client.integer(&["WAIT", "1", "10000"]), 1);
    let text = client.text(&["INFO", "replication"]);
    assert!(text.starts_with("# Replication\r\n"), "{text}");
    let shown = fields(&text);
    for (name, value) in [
        ("role", "master"),
        ("connected_slaves", "1"),
        ("master_failover_state", "no-failover"),
        ("second_repl_offset", "-1"),
        ("repl_backlog_active", "1"),
        ("is_eligible_for_master_election", "true"),
    ] {
        assert_eq!(shown[name], value, "{name}");
    }
    assert_eq!(shown["master_replid"].len(), 40);
    let offset: u64 = shown["master_repl_offset"].parse().expect("a number");
    assert!(offset >= 20, "{offset}");
    let line = &shown["slave0"];
    let head = format!("ip=127.0.0.1,port={},state=online,offset=", replica.port);
    assert!(line.starts_with(&head), "{line}");
    assert!(line.ends_with(",lag=0,sid=1"), "{line}");
    assert!(shown["replica0_lag_bytes"].parse::<u64>().is_ok());
    assert!(shown["db0"].starts_with("binlog_offset="), "{shown:?}");

    let shown = fields(&replica.client().text(&["INFO", "replication"]));
    let port = primary.port_text();
    for (name, value) in [
        ("role", "slave"),
        ("master_host", "127.0.0.1"),
        ("master_port", port.as_str()),
        ("master_link_status", "up"),
        ("master_sync_in_progress", "0"),
        ("slave_priority", "100"),
        ("slave_read_only", "1"),
        ("connected_slaves", "0"),
        ("repl_connect_status", "connected"),
    ] {
        assert_eq!(shown[name], value, "{name}");
    }
    assert_eq!(shown["slave_repl_offset"], offset.to_string());
    assert_eq!(client.info("stats", "sync_full").as_deref(), Some("0"));
    assert_eq!(
        client.info("stats", "sync_partial_ok").as_deref(),
        Some("1")
    );
}

#[test]
fn the_program_itself_does_not_count_as_fragmentation() {
    let site = Site::start(&[]);
    let ratio = site.client().info("memory", "mem_fragmentation_ratio");
    let ratio: f64 = ratio.expect("a field").parse().expect("a number");
    // Other tests share this process.
    assert!((1.0..100.0).contains(&ratio), "{ratio}");
}

#[test]
fn a_link_error_names_the_port_that_is_closed() {
    let closed = super::support::free_port();
    let site = Site::start(&["--replicaof", &format!("127.0.0.1 {closed}")]);
    super::support::until("the error names the link port", || {
        let error = site.client().info("replication", "master_link_error");
        error.is_some_and(|text| text.contains(&format!("link port {}", closed + 2000)))
    });
}

#[test]
fn the_role_changes_in_a_transaction_unless_it_writes_or_watches() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = replica.client();
    let mut transaction = |lines: &[&str]| {
        for line in lines {
            client.line(line);
        }
        let reply = client.line("EXEC");
        let role = client.info("replication", "role").expect("a field");
        (reply.contains("EXECABORT"), role)
    };
    let promote = [
        "WATCH k",
        "MULTI",
        "SLAVEOF NO ONE",
        "CLIENT KILL TYPE pubsub",
    ];
    assert_eq!(transaction(&promote), (true, "slave".into()));
    assert_eq!(transaction(&promote[1..]), (false, "master".into()));
    let follow = format!("REPLICAOF 127.0.0.1 {}", primary.port);
    let mixed = ["MULTI", "SET k 1", &follow];
    assert_eq!(transaction(&mixed), (true, "master".into()));
    assert_eq!(transaction(&["MULTI", &follow]), (false, "slave".into()));
}

#[test]
fn role_answers_as_redis_does() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    client.ok(&["SET", "k", "v"]);
    assert_eq!(client.integer(&["WAIT", "1", "10000"]), 1);
    let answer = client.call(&["ROLE"]);
    let parts = answer.as_elements().expect("an array");
    assert_eq!(parts[0], bulk("master"));
    let offset = parts[1].as_integer().expect("an offset");
    let line = Value::Array(vec![
        bulk("127.0.0.1"),
        bulk(&replica.port_text()),
        bulk(&offset.to_string()),
    ]);
    assert_eq!(parts[2], Value::Array(vec![line]));
    let expected = Value::Array(vec![
        bulk("slave"),
        bulk("127.0.0.1"),
        Value::Integer(i64::from(primary.port)),
        bulk("connected"),
        Value::Integer(offset),
    ]);
    assert_eq!(replica.client().call(&["ROLE"]), expected);
}

#[test]
fn a_pair_shows_the_double_master_section_of_pika() {
    let (one, two) = pair(&[]);
    one.client().ok(&["SET", "k", "v"]);
    two.client().wait_for_value("k", "v");
    until("the position is recorded", || {
        let shown = two.client().info("doublemaster", "double_master_recv_info");
        shown.is_some_and(|shown| !shown.ends_with(" 0"))
    });
    let text = two.client().text(&["INFO", "doublemaster"]);
    let mut lines = text.lines();
    assert_eq!(lines.next(), Some("# DoubleMaster(DOUBLEMASTER)"));
    let shown = fields(&text);
    let port = one.port_text();
    for (name, value) in [
        ("role", "double_master"),
        ("the peer-master host", "127.0.0.1"),
        ("the peer-master port", port.as_str()),
        ("the peer-master server_id", "1"),
        ("double_master_server_id", "1"),
        ("double_master_mode", "True"),
        ("repl_state", "3"),
    ] {
        assert_eq!(shown[name], value, "{name}");
    }
    let received = &shown["double_master_recv_info"];
    let words: Vec<&str> = received.split_whitespace().collect();
    assert!(
        matches!(words.as_slice(), ["filenum", "0", "offset", n] if *n != "0"),
        "{received}"
    );
    let all = two.client().text(&["INFO"]);
    assert!(all.contains("# DoubleMaster(DOUBLEMASTER)"));
    let (replication, keyspace) = (all.find("# Replication"), all.find("# Keyspace"));
    assert!(replication < keyspace);
}

#[test]
fn a_standalone_server_shows_the_double_master_section_only_on_request() {
    let site = Site::start(&[]);
    let mut client = site.client();
    assert!(!client.text(&["INFO"]).contains("DoubleMaster"));
    let text = client.text(&["INFO", "doublemaster"]);
    assert!(text.contains("# DoubleMaster(MASTER)") && text.contains("double_master_mode:False"));
}

#[test]
fn the_keyspace_counts_keys_with_a_ttl_also_after_restarts_and_eviction() {
    let mut site = Site::start(&[]);
    let mut client = site.client();
    client.ok(&["SET", "a", "1"]);
    client.ok(&["SET", "b", "1", "EX", "1000"]);
    client.integer(&["HSET", "h", "f", "v"]);
    assert_eq!(client.integer(&["EXPIRE", "h", "1000"]), 1);
    let line = |site: &Site| site.client().info("keyspace", "db0").expect("a line");
    assert_eq!(line(&site), "keys=3,expires=2,avg_ttl=0");
    assert_eq!(client.integer(&["PERSIST", "b"]), 1);
    assert_eq!(line(&site), "keys=3,expires=1,avg_ttl=0");
    client.ok(&["DEBUG", "CHECKPOINT"]);
    site.restart();
    assert_eq!(line(&site), "keys=3,expires=1,avg_ttl=0");
    let mut client = site.client();
    assert_eq!(client.integer(&["DEL", "h"]), 1);
    assert_eq!(line(&site), "keys=2,expires=0,avg_ttl=0");
    client.ok(&["SET", "c", "1", "PX", "100000"]);
    client.ok(&["FLUSHALL"]);
    assert_eq!(client.info("keyspace", "db0"), None);
}

#[test]
fn statistics_count_traffic_and_commands_until_they_are_reset() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let value = "x".repeat(10_000);
    client.ok(&["SET", "k", &value]);
    assert_eq!(client.call(&["GET", "k"]), bulk(&value));
    assert_eq!(client.call(&["GET", "none"]), Value::Null);
    let shown = fields(&client.text(&["INFO", "stats"]));
    let number = |name: &str| shown[name].parse::<u64>().expect("a number");
    assert!(number("total_net_input_bytes") > 10_000, "{shown:?}");
    assert!(number("total_net_output_bytes") > 10_000, "{shown:?}");
    assert!(number("total_commands_processed") >= 3, "{shown:?}");
    assert_eq!((number("keyspace_hits"), number("keyspace_misses")), (1, 1));
    client.ok(&["CONFIG", "RESETSTAT"]);
    let hits = client.info("stats", "keyspace_hits");
    assert_eq!(hits.as_deref(), Some("0"));
}

#[test]
fn memory_modules_and_cluster_commands_answer_as_a_standalone_server() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let disabled = "ERR This instance has cluster support disabled";
    client.expect(&[
        ("MSET a 1 b 2", "OK"),
        (
            "MODULE LIST",
            "[[name ReJSON ver 80800 path  args []] [name bf ver 80800 path  args []]]",
        ),
        ("READONLY", disabled),
        ("CLUSTER KEYSLOT a", disabled),
        ("MULTI", "OK"),
        ("MEMORY PURGE", "QUEUED"),
        ("EXEC", "[OK]"),
    ]);
    assert!(client.line("MEMORY STATS").contains(" keys.count 2 "));
    assert!(client.line("MEMORY DOCTOR").contains("not throttled"));
}

#[test]
fn info_does_not_deadlock_beside_config_set() {
    let site = crate::support::Site::start(&["--io-threads", "2"]);
    std::thread::scope(|scope| {
        // Clients are spread over both threads.
        for line in ["INFO server", "CONFIG SET timeout 0"] {
            for mut client in [site.client(), site.client()] {
                scope.spawn(move || {
                    for _ in 0..300 {
                        assert!(client.call_line(line).as_error().is_none());
                    }
                });
            }
        }
    });
}

#[test]
fn extended_replies_give_every_stream_the_fields_of_redis_8() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.line("XGROUP CREATE s g 0 MKSTREAM");
    for (setting, expected) in [("yes", true), ("no", false)] {
        client.ok(&["CONFIG", "SET", "extended-replies", setting]);
        assert_eq!(
            client.line("XINFO STREAM s").contains("iids-added"),
            expected
        );
        assert_eq!(
            client.line("XINFO STREAM s FULL").contains("nacked-count"),
            expected
        );
    }
}

#[test]
fn the_size_of_a_trimming_step_is_configurable() {
    let site = Site::start(&["--stream-node-max-bytes", "1"]);
    let mut client = site.client();
    for _ in 0..5 {
        client.line("XADD s MAXLEN ~ 2 * f v");
    }
    assert_eq!(client.integer(&["XLEN", "s"]), 2);
}

#[test]
fn info_has_the_fields_that_dashboards_read() {
    let site = Site::start(&[]);
    let [mut client, mut popping, mut reading] = [(); 3].map(|()| site.client());
    client.line("XGROUP CREATE s g 0 MKSTREAM");
    client.ok(&["SAVE"]);
    popping.ask_line("BLMOVE l m LEFT LEFT 100");
    reading.ask_line("XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    site.wait_for_blocked(2);
    for (name, value) in [
        ("clients_in_timeout_table", "1"),
        ("total_blocking_keys", "2"),
        ("total_blocking_keys_on_nokey", "1"),
        ("rdb_saves", "1"),
        ("rdb_current_bgsave_time_sec", "-1"),
        ("latest_fork_usec", "0"),
        ("process_supervised", "no"),
    ] {
        assert_eq!(
            client.info("default", name).as_deref(),
            Some(value),
            "{name}"
        );
    }
    let peak = client
        .info("memory", "used_memory_peak_perc")
        .expect("a field");
    let percent: f64 = peak
        .strip_suffix('%')
        .expect("a percentage")
        .parse()
        .expect("a number");
    assert!((0.0..=100.0).contains(&percent), "{peak}");
}

#[test]
fn new_streams_get_the_configured_limits_of_idempotence() {
    let site = Site::start(&["--stream-idmp-duration", "7", "--stream-idmp-maxsize", "8"]);
    let mut client = site.client();
    for creation in ["XADD s * f v", "XGROUP CREATE s g 0 MKSTREAM"] {
        client.line(creation);
        let shown = client.line("XINFO STREAM s");
        assert!(shown.contains("idmp-duration 7 idmp-maxsize 8"), "{shown}");
        client.line("DEL s");
    }
}
