//! CLIENT PAUSE, LATENCY and MONITOR: their replies match Redis, and a pause blocks the right commands.

use super::support::{Client, Site, until};
use std::time::{Duration, Instant};
use tandem_proto::StoredDatabase;
use tandem_proto::value::Value;
use tandem_support::reference::Redis;

const LINES: &[&str] = &[
    "CLIENT PAUSE x",
    "CLIENT PAUSE -1",
    "CLIENT PAUSE 0",
    "CLIENT PAUSE 1 reads",
    "CLIENT PAUSE",
    "CLIENT PAUSE 100000 write",
    "GET k",
    "CLIENT UNPAUSE 1",
    "CLIENT UNPAUSE",
    "CLIENT UNPAUSE",
    "SET k v",
    "LATENCY",
    "LATENCY WHAT",
    "LATENCY LATEST",
    "LATENCY LATEST x",
    "LATENCY HISTORY",
    "LATENCY HISTORY command",
    "LATENCY GRAPH nothing",
    "LATENCY RESET",
    "LATENCY RESET command nothing",
    "LATENCY HISTOGRAM nothing",
    "LATENCY HELP x",
    "CONFIG GET latency-monitor-threshold",
];

#[test]
#[ignore = "needs redis-server"]
fn answers_are_those_of_redis() {
    let redis = Redis::start();
    let site = Site::start(&[]);
    let (mut ours, mut theirs) = (Client::connect(site.port), Client::connect(redis.port));
    for line in LINES {
        let args: Vec<Vec<u8>> = line.split(' ').map(Into::into).collect();
        let shown = |reply: Vec<u8>| String::from_utf8_lossy(&reply).into_owned();
        assert_eq!(
            shown(ours.call_bytes(&args)),
            shown(theirs.call_bytes(&args)),
            "{line}"
        );
    }
}

#[test]
fn writes_wait_during_a_pause_and_reads_do_not() {
    let site = Site::start(&[]);
    let mut admin = site.client();
    admin.ok(&["SET", "k", "v"]);
    let mut transaction = site.client();
    transaction.ok(&["MULTI"]);
    transaction.call(&["APPEND", "k", "x"]);
    admin.ok(&["CLIENT", "PAUSE", "100000", "WRITE"]);
    let mut writer = site.client();
    writer.ask(&["APPEND", "k", "x"]);
    site.wait_for_blocked(1);
    transaction.ask(&["EXEC"]);
    let mut publisher = site.client();
    publisher.ask(&["PUBLISH", "c", "m"]);
    site.wait_for_blocked(3);
    assert!(admin.text(&["CLIENT", "LIST"]).contains("flags=b"));
    assert_eq!(admin.text(&["GET", "k"]), "v");
    // An invalid command fails immediately.
    admin.fails_saying(&["SET", "k"], "wrong number");
    admin.ok(&["CLIENT", "UNPAUSE"]);
    assert!(matches!(writer.reply(), Value::Integer(2 | 3)));
    assert!(matches!(transaction.reply(), Value::Array(_)));
    assert_eq!(publisher.reply(), Value::Integer(0));
    site.wait_for_blocked(0);
    assert_eq!(admin.text(&["GET", "k"]), "vxx");
}

#[test]
fn a_pause_of_all_commands_times_out_and_does_not_block_the_status() {
    let site = Site::start(&[]);
    let mut admin = site.client();
    admin.ok(&["CLIENT", "PAUSE", "100000"]);
    let mut reader = site.client();
    reader.ask(&["GET", "k"]);
    // The operator still sees that the server works.
    site.status();
    admin.ok(&["CLIENT", "UNPAUSE"]);
    assert_eq!(reader.reply(), Value::Null);
    let (begun, pause) = (Instant::now(), Duration::from_millis(100));
    admin.ok(&["CLIENT", "PAUSE", "100"]);
    assert_eq!(reader.call(&["GET", "k"]), Value::Null);
    assert!(begun.elapsed() >= pause, "{:?}", begun.elapsed());
}

#[test]
fn expired_keys_are_hidden_during_a_pause_and_removed_after_it() {
    let site = Site::start(&["--hz", "100"]);
    let mut client = site.client();
    client.ok(&["SET", "k", "v", "PX", "1"]);
    client.ok(&["CLIENT", "PAUSE", "100000", "WRITE"]);
    until("the key is hidden", || {
        client.call(&["GET", "k"]) == Value::Null
    });
    let before = client.info("stats", "expired_keys");
    client.ok(&["CLIENT", "UNPAUSE"]);
    until("the key is removed", || {
        let removed = client.info("stats", "expired_keys");
        removed.as_deref() == Some("1") && site.database(StoredDatabase(0)).cells.keys() == 0
    });
    assert!(before.is_some());
}

#[test]
fn a_monitor_is_shown_the_commands_of_others() {
    let site = Site::start(&[]);
    let mut observer = site.client();
    observer.ok(&["MONITOR"]);
    let mut client = site.client();
    client.ok(&["MULTI"]);
    client.call(&["SET", "k", "a'\x07\n"]);
    client.call(&["CONFIG", "GET", "port"]);
    client.call(&["EXEC"]);
    for expected in [r#" "MULTI""#, r#" "SET" "k" "a'\a\n""#, r#" "EXEC""#] {
        let reply = observer.reply();
        let Value::Simple(line) = reply else {
            panic!("no line: {reply:?}")
        };
        let is_as_expected = line.ends_with(expected) && line.contains(" [0 127.0.0.1:");
        assert!(is_as_expected, "{line}");
    }
    observer.call(&["RESET"]);
    client.call(&["GET", "k"]);
    observer.ok(&["SELECT", "0"]);
}

#[test]
fn slow_commands_are_kept_by_the_latency_monitor() {
    let site = Site::start(&["--latency-monitor-threshold", "1"]);
    let mut client = site.client();
    until("a checkpoint takes a millisecond", || {
        client.ok(&["SET", "k", "v"]);
        client.ok(&["DEBUG", "CHECKPOINT"]);
        let latest = client.call(&["LATENCY", "LATEST"]);
        format!("{latest:?}").contains("Bulk")
    });
    let doctor = client.text(&["LATENCY", "DOCTOR"]);
    assert!(doctor.contains("slow in 1"), "{doctor}");
    assert!(client.integer(&["LATENCY", "RESET"]) > 0);
    client.ok(&["CONFIG", "RESETSTAT"]);
    client.text(&["CLIENT", "LIST"]);
    let histogram = |client: &mut Client, words: &[&str]| {
        let words = [&["LATENCY", "HISTOGRAM"], words].concat();
        let reply = client.call(&words);
        let parts = reply.as_elements().expect("pairs").chunks(2);
        parts
            .map(|pair| pair[0].as_str().expect("a name").to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        histogram(&mut client, &[]),
        ["config|resetstat", "client|list"]
    );
    assert_eq!(histogram(&mut client, &["x", "CLIENT"]), ["client|list"]);
}

#[test]
fn a_pause_of_writes_uses_the_current_flags_of_a_function() {
    let site = Site::start(&[]);
    let mut admin = site.client();
    let mut load_and_pause = |flags: &str| {
        let function =
            format!("function_name='f', callback=function() return 7 end, flags={{{flags}}}");
        let code = format!("#!lua name=l\nredis.register_function{{{function}}}");
        admin.ok(&["CLIENT", "UNPAUSE"]);
        admin.text(&["FUNCTION", "LOAD", "REPLACE", &code]);
        admin.ok(&["CLIENT", "PAUSE", "100000", "WRITE"]);
    };
    load_and_pause("'no-writes'");
    site.client().expect(&[("FCALL f 0", "7")]);
    load_and_pause("");
    let _waiting = ["FCALL f 0", "FUNCTION FLUSH", "ACL SETUSER u", "PFCOUNT k"].map(|line| {
        let mut client = site.client();
        client.send(format!("{line}\r\n").as_bytes());
        client
    });
    site.wait_for_blocked(4);
}
