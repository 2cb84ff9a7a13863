//! `HOTKEYS` and `COMMANDLOG`.

use super::support::{Client, Site, until};
use tandem_proto::value::Value;

/// Returns a field of `HOTKEYS GET`.
fn reported(client: &mut Client, name: &str) -> Option<Value> {
    let report = client.call(&["HOTKEYS", "GET"]);
    let fields = report.as_elements()?[0].as_elements()?;
    let mut pairs = fields.chunks(2);
    let pair = pairs.find(|pair| pair[0].as_str() == Some(name))?;
    Some(pair[1].clone())
}

fn ranking(client: &mut Client, name: &str) -> Vec<(String, i64)> {
    let keys = reported(client, name).expect("a ranking");
    let pairs = keys.as_elements().expect("an array").chunks(2);
    let read = |pair: &[Value]| match pair {
        [key, Value::Integer(sum)] => (key.as_str().expect("a key").to_owned(), *sum),
        _ => panic!("not a key with its sum: {pair:?}"),
    };
    pairs.map(read).collect()
}

/// Returns the value and the command of each entry of a log, oldest first.
fn logged(client: &mut Client, log: &str) -> Vec<String> {
    let entries = client.call(&["COMMANDLOG", "GET", "-1", log]);
    let show = |entry: &Value| match entry.as_elements() {
        Some([_, _, Value::Integer(value), Value::Array(args), _, _]) => {
            let words: Vec<&str> = args.iter().take(2).filter_map(Value::as_str).collect();
            format!("{value} {}", words.join(" "))
        }
        _ => panic!("not an entry: {entry:?}"),
    };
    let entries = entries.as_elements().expect("an array");
    entries.iter().rev().map(show).collect()
}

#[test]
fn keys_are_ranked_by_their_share_of_time_and_traffic() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.expect(&[
        ("HOTKEYS START METRICS 2 CPU NET COUNT 5", "OK"),
        ("SET a 1", "OK"),
    ]);
    client.call(&["GET", "missing"]);
    client.call(&["MGET", "m1", "m2"]);
    client.call(&["EVAL", "return redis.call('get','inner')", "1", "decl"]);
    client.expect(&[("MULTI", "OK"), ("GET tx", "QUEUED")]);
    client.call(&["EXEC"]);
    client.expect(&[("PING", "PONG"), ("HOTKEYS STOP", "OK"), ("GET a", "1")]);
    let expected = [
        ("decl", 75),
        ("a", 32),
        ("missing", 31),
        ("tx", 26),
        ("m1", 22),
    ];
    let expected = expected.map(|(key, bytes)| (key.to_owned(), bytes));
    assert_eq!(ranking(&mut client, "by-net-bytes"), expected);
    assert_eq!(
        reported(&mut client, "total-net-bytes"),
        Some(Value::Integer(208))
    );
    let times = ranking(&mut client, "by-cpu-time-us");
    assert!(
        times.len() == 5 && times.is_sorted_by(|a, b| a.1 >= b.1),
        "{times:?}"
    );
    assert!(times.iter().any(|(key, time)| key == "decl" && *time > 0));
    client.ok(&["HOTKEYS", "RESET"]);
    assert_eq!(client.call(&["HOTKEYS", "GET"]), Value::Null);
    assert_eq!(client.call(&["HOTKEYS", "STOP"]), Value::Null);
}

#[test]
fn a_sample_ranks_some_commands_and_sums_all() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.expect(&[("HOTKEYS START METRICS 1 NET SAMPLE 4", "OK")]);
    for _ in 0..400 {
        client.ok(&["SET", "a", "1"]);
    }
    assert_eq!(
        reported(&mut client, "net-bytes-all-commands-all-slots"),
        Some(Value::Integer(400 * 32))
    );
    let sampled = ranking(&mut client, "by-net-bytes")[0].1;
    assert!((30..200).contains(&(sampled / 32)), "{sampled}");
    let total = reported(&mut client, "total-net-bytes");
    assert_eq!(total, Some(Value::Integer(sampled)));
    assert_eq!(reported(&mut client, "by-cpu-time-us"), None);
}

#[test]
fn a_measurement_ends_after_its_duration() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.expect(&[("HOTKEYS START METRICS 1 CPU DURATION 1", "OK")]);
    until("the measurement has ended", || {
        reported(&mut client, "tracking-active") == Some(Value::Integer(0))
    });
    let duration = reported(&mut client, "collection-duration-ms");
    assert!(
        matches!(duration, Some(Value::Integer(1_000..))),
        "{duration:?}"
    );
}

#[test]
fn wrong_arguments_are_refused() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.expect(&[("HOTKEYS START METRICS 1 NET", "OK")]);
    for (line, refusal) in [
        ("HOTKEYS START", "METRICS parameter is required"),
        ("HOTKEYS START METRICS 3 CPU", "must be > 0 and <= 2"),
        ("HOTKEYS START METRICS 2 CPU", "does not match"),
        ("HOTKEYS START METRICS 2 NET net", "more than once"),
        ("HOTKEYS START METRICS 1 DISK", "Supported: CPU|NET"),
        ("HOTKEYS START METRICS 1 CPU COUNT", "syntax error"),
        ("HOTKEYS START METRICS 1 CPU COUNT 65", "between 1 and 64"),
        (
            "HOTKEYS START METRICS 1 CPU DURATION 0",
            "between 1 and 1000000",
        ),
        ("HOTKEYS START METRICS 1 CPU SAMPLE 0", "must be positive"),
        ("HOTKEYS START METRICS 1 CPU SLOTS 1 1", "non-cluster mode"),
        ("HOTKEYS START METRICS 1 CPU", "already in progress"),
        ("HOTKEYS RESET", "stop tracking first"),
        ("COMMANDLOG GET -2 other", "count should be"),
        ("COMMANDLOG GET 1 other", "type should be"),
        ("COMMANDLOG LEN", "wrong number of arguments"),
        ("BGSAVE CANCEL", "not in progress"),
        ("CLIENT IMPORT-SOURCE ON", "not in import mode"),
    ] {
        let answer = client.error(&line.split(' ').collect::<Vec<_>>());
        assert!(answer.contains(refusal), "{line}: {answer}");
    }
    client.expect(&[("CLIENT IMPORT-SOURCE OFF", "OK")]);
}

#[test]
fn large_requests_and_replies_are_logged_from_their_thresholds() {
    let site = Site::start(&["--commandlog-request-larger-than", "1028"]);
    let mut client = site.client();
    let value = "v".repeat(999);
    client.ok(&["SET", "a", &value]);
    client.ok(&["SET", "bb", &value]);
    client.call(&["AUTH", &value, &value]);
    assert_eq!(
        logged(&mut client, "large-request"),
        ["1028 SET bb", "2028 AUTH (redacted)"]
    );
    client.expect(&[("CONFIG SET commandlog-reply-larger-than 1007", "OK")]);
    client.call(&["GET", "a"]);
    client.expect(&[
        ("MULTI", "OK"),
        ("GET bb", "QUEUED"),
        ("STRLEN a", "QUEUED"),
    ]);
    client.call(&["EXEC"]);
    client.integer(&["EVAL", "return #redis.call('get', 'a')", "0"]);
    let mut waiter = site.client();
    waiter.ask(&["BLPOP", "l", "0"]);
    site.wait_for_blocked(1);
    client.integer(&["RPUSH", "l", &value]);
    waiter.next_line();
    let expected = ["1007 GET a", "1007 GET bb", "1007 get a", "1018 BLPOP l"];
    assert_eq!(logged(&mut client, "large-reply"), expected);
    client.expect(&[
        ("CONFIG SET commandlog-large-reply-max-len 1", "OK"),
        ("COMMANDLOG LEN LARGE-REPLY", "1"),
        ("COMMANDLOG RESET large-request", "OK"),
        ("CONFIG SET commandlog-request-larger-than -1", "OK"),
    ]);
    client.ok(&["SET", "bb", &value]);
    client.expect(&[("COMMANDLOG LEN large-request", "0")]);
}

#[test]
fn the_log_of_slow_commands_is_the_slow_log() {
    let site = Site::start(&["--commandlog-execution-slower-than", "0"]);
    let mut client = site.client();
    client.expect(&[
        ("SET a 1", "OK"),
        ("CONFIG SET slowlog-log-slower-than -1", "OK"),
    ]);
    assert!(logged(&mut client, "slow")[0].ends_with(" SET a"));
    assert_eq!(
        client.line("COMMANDLOG GET 1 slow"),
        client.line("SLOWLOG GET 1")
    );
}
