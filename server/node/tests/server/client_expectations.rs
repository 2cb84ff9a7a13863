//! Behaviour that Redis tools and client libraries rely on: refusals, descriptions, counts.

use super::support::{Site, assert_error, bulk, simple};
use tandem_proto::value::Value;

fn error(text: &str) -> Value {
    Value::Error(text.to_owned())
}

#[test]
fn client_reply_suppresses_its_own_reply_and_the_selected_ones() {
    let site = Site::start(&[]);
    let mut client = site.client();
    for line in [
        "CLIENT REPLY OFF",
        "CLIENT REPLY SKIP",
        "PING one",
        "WAIT 0 10",
        "CLIENT REPLY ON",
    ] {
        client.ask_line(line);
    }
    assert_eq!(client.reply(), simple("OK"));
    for line in ["CLIENT REPLY SKIP", "PING two", "PING three"] {
        client.ask_line(line);
    }
    assert_eq!(client.reply(), bulk("three"));
    for line in ["CLIENT REPLY SKIP", "WAIT 0 10", "PING four"] {
        client.ask_line(line);
    }
    assert_eq!(client.reply(), bulk("four"));
    for line in ["CLIENT REPLY SKIP", "CLIENT REPLY ON"] {
        client.ask_line(line);
    }
    assert_eq!(client.reply(), simple("OK"));
}

#[test]
fn error_texts_match_those_of_redis() {
    let site = Site::start(&[]);
    let mut client = site.client();
    for (line, refusal) in [
        (
            "PING a b",
            "ERR wrong number of arguments for 'ping' command",
        ),
        ("COPY a b DB 99", "ERR DB index is out of range"),
        (
            "CONFIG GET",
            "ERR wrong number of arguments for 'config|get' command",
        ),
        (
            "CONFIG NONSENSE",
            "ERR unknown subcommand 'NONSENSE'. Try CONFIG HELP.",
        ),
        (
            "MEMORY USAGE",
            "ERR wrong number of arguments for 'memory|usage' command",
        ),
        ("CLIENT KILL ID x", "ERR client-id should be greater than 0"),
        ("CLIENT LIST TYPE x", "ERR Unknown client type 'x'"),
        ("CLIENT LIST ID x", "ERR Invalid client ID"),
        (
            "SELECT 9999999999",
            "ERR value is out of range, value must between -2147483648 and 2147483647",
        ),
        ("SELECT 16", "ERR DB index is out of range"),
        ("HELLO 3 Foo", "ERR Syntax error in HELLO option 'Foo'"),
        (
            "HELLO 3 AUTH nobody x",
            "WRONGPASS invalid username-password pair or user is disabled.",
        ),
        (
            "AUTH nobody x",
            "WRONGPASS invalid username-password pair or user is disabled.",
        ),
        (
            "SLOWLOG GET 1 2",
            "ERR unknown subcommand or wrong number of arguments for 'GET'. Try SLOWLOG HELP.",
        ),
        (
            "MEMORY USAGE k SAMPLES x y",
            "ERR value is not an integer or out of range",
        ),
        (
            "CONFIG SET port 1",
            "ERR CONFIG SET failed (possibly related to argument 'port') - can't set immutable config; \
             restart with `--port VALUE`",
        ),
        (
            "EXEC a",
            "EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command",
        ),
    ] {
        assert_eq!(client.call_line(line), error(refusal), "{line}");
    }
    let refusal = "ERR Client names cannot contain spaces, newlines or special characters.";
    let answer = client.call(&["HELLO", "2", "SETNAME", "two words"]);
    assert_eq!(answer, error(refusal));
    assert_eq!(client.call_line("CLIENT GETNAME"), Value::Null);
    // Redis accepts this too.
    assert_eq!(client.call_line("WAIT -1 10"), Value::Integer(0));
    let none = Value::Array(vec![bulk("0"), Value::Array(vec![])]);
    assert_eq!(client.call_line("SCAN -1"), none);
}

#[test]
fn a_flush_with_a_wrong_option_removes_nothing_inside_a_transaction_either() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.call_line("SET k 1");
    for line in ["FLUSHDB now", "FLUSHALL ASYNC SYNC"] {
        client.call_line("MULTI");
        client.call_line(line);
        let answer = client.call_line("EXEC");
        assert_eq!(
            answer,
            Value::Array(vec![error("ERR syntax error")]),
            "{line}"
        );
        assert_eq!(client.call_line("GET k"), bulk("1"), "{line}");
    }
}

#[test]
fn help_names_the_subcommands() {
    let site = Site::start(&[]);
    let mut client = site.client();
    for command in ["CLIENT", "COMMAND", "CONFIG", "MEMORY", "OBJECT", "SLOWLOG"] {
        let answer = client.call(&[command, "HELP"]);
        let lines = answer.as_elements().expect("lines");
        let first = lines[0].as_str().expect("a line");
        assert!(
            first.starts_with(&format!("{command} <subcommand>")),
            "{first}"
        );
        assert!(lines.len() > 3, "{answer:?}");
    }
}

#[test]
fn a_transaction_runs_all_queued_commands_or_is_refused_up_front() {
    let site = Site::start(&[]);
    let mut client = site.client();
    assert_eq!(client.call_line("SET k value"), simple("OK"));
    assert_eq!(client.call_line("MULTI"), simple("OK"));
    let queued = [
        "UNWATCH",
        "WAIT 0 0",
        "HELLO 2",
        "AUTH default x",
        "MEMORY USAGE k",
        "SET new 1",
        "MEMORY USAGE new",
    ];
    for line in queued {
        assert_eq!(client.call_line(line), simple("QUEUED"));
    }
    let answer = client.call_line("EXEC");
    let answers = answer.as_elements().expect("answers");
    assert_eq!(answers[..2], [simple("OK"), Value::Integer(0)]);
    assert!(answers[2].as_elements().is_some(), "{answer:?}");
    assert_eq!(answers[3], simple("OK"));
    for answer in [&answers[4], &answers[6]] {
        assert!(matches!(answer, Value::Integer(1..)), "{answer:?}");
    }

    assert_eq!(client.call_line("MULTI"), simple("OK"));
    assert_eq!(client.call_line("SET k other"), simple("QUEUED"));
    let refused = client.call_line("SAVE");
    assert_eq!(
        refused,
        error("ERR Command not allowed inside a transaction")
    );
    assert_error(&client.call_line("EXEC"), "EXECABORT");
    assert_eq!(client.call_line("GET k"), bulk("value"));
}

#[test]
fn a_refused_exec_ends_its_transaction() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.call_line("MULTI");
    client.call_line("SET k 1");
    client.call_line("EXEC now");
    assert_eq!(client.call_line("GET k"), Value::Null);
}

#[test]
fn client_list_has_redis_fields_and_filters() {
    let site = Site::start(&[]);
    let (mut client, mut other) = (site.client(), site.client());
    other.call(&["SELECT", "3"]);
    other.call(&["CLIENT", "SETNAME", "other"]);
    other.call(&["CLIENT", "SETINFO", "LIB-NAME", "lib"]);
    let id = other.integer(&["CLIENT", "ID"]).to_string();
    other.call(&["MULTI"]);
    let own = client.call_line("CLIENT ID").as_integer().expect("an id");
    let line = client.text(&["CLIENT", "LIST", "ID", &own.to_string()]);
    for field in [
        format!("id={own} addr=127.0.0.1:"),
        " flags=N db=0 sub=0 psub=0 ssub=0 multi=-1 watch=0 qbuf=".to_owned(),
        " cmd=client|list user=default redir=-1 resp=2 ".to_owned(),
    ] {
        assert!(line.contains(&field), "{field} is not in {line}");
    }
    let line = client.text(&["CLIENT", "LIST", "ID", &id]);
    for field in ["name=other", "db=3", "multi=0", "cmd=multi", "lib-name=lib"] {
        assert!(line.contains(field), "{field} is not in {line}");
    }
    assert_eq!(client.text(&["CLIENT", "LIST", "TYPE", "replica"]), "");
    assert_eq!(client.text(&["CLIENT", "LIST"]).lines().count(), 2);
}

#[test]
fn info_counts_calls_failures_and_latency_by_command() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.call_line("SET k text");
    for _ in 0..3 {
        client.call_line("GET k");
    }
    client.call_line("INCR k");
    client.call_line("INCR");
    client.call_line("CONFIG GET port");
    client.call_line("MULTI");
    client.call_line("GET k");
    client.call_line("EXEC");
    let text = client.text(&["INFO", "commandstats", "errorstats", "latencystats"]);
    for line in [
        "cmdstat_get:calls=4,usec=",
        "cmdstat_incr:calls=1,usec=",
        ",rejected_calls=1,failed_calls=1",
        "errorstat_ERR:count=2",
        "cmdstat_config|get:calls=1,usec=",
        "latency_percentiles_usec_get:p50=",
    ] {
        assert!(text.contains(line), "{line} is not in {text}");
    }
    assert!(!text.contains("cmdstat_config:"), "{text}");
    let errors = client.info("stats", "total_error_replies");
    assert_eq!(errors.as_deref(), Some("2"));
    assert!(!client.text(&["INFO"]).contains("cmdstat_"));
    assert!(client.text(&["INFO", "all"]).contains("cmdstat_"));
    client.call_line("XGROUP CREATE s g $ MKSTREAM");
    let mut blocked = site.client();
    blocked.ask_line("XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    site.wait_for_blocked(1);
    client.call_line("XGROUP DESTROY s g");
    assert!(blocked.reply().as_error().is_some());
    assert_eq!(
        client.info("errorstats", "errorstat_NOGROUP").as_deref(),
        Some("count=1")
    );
    let calls = client.info("commandstats", "cmdstat_xreadgroup");
    assert!(calls.is_some_and(|calls| calls.ends_with("failed_calls=1")));
    client.call_line("CONFIG RESETSTAT");
    let text = client.text(&["INFO", "commandstats"]);
    assert!(!text.contains("cmdstat_get"), "{text}");
}

#[test]
fn sums_of_floats_keep_their_digits() {
    let site = Site::start(&[]);
    let mut client = site.client();
    for (value, delta, sum) in [
        ("0.1", "0.2", "0.3"),
        ("1.2345678901234567", "0", "1.2345678901234567"),
        ("3", "0.000000001", "3.000000001"),
        ("10.50", "0.1", "10.6"),
        ("5.0e3", "2.0e2", "5200"),
    ] {
        client.call(&["SET", "f", value]);
        assert_eq!(client.call(&["INCRBYFLOAT", "f", delta]), bulk(sum));
        client.call(&["HSET", "h", "f", value]);
        assert_eq!(client.call(&["HINCRBYFLOAT", "h", "f", delta]), bulk(sum));
    }
}

#[test]
fn a_watched_key_that_was_created_and_deleted_fails_the_transaction() {
    let site = Site::start(&[]);
    let (mut client, mut other) = (site.client(), site.client());
    for written in [true, false] {
        client.call_line("WATCH k");
        let key = if written { "k" } else { "other" };
        other.call(&["SET", key, "1"]);
        other.call(&["DEL", key]);
        client.call_line("MULTI");
        client.call_line("PING");
        let answer = client.call_line("EXEC");
        assert_eq!(answer == Value::Null, written, "{answer:?}");
    }
}

#[test]
fn a_key_too_long_for_the_tree_is_refused_in_any_position() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let long = "k".repeat(70_000);
    client.call_line("SET a 1");
    for words in [
        &["SET", &long, "1"][..],
        &["COPY", "a", &long, "DB", "1"],
        &["WATCH", &long],
    ] {
        client.fails_saying(words, "70000 bytes long");
    }
    client.call_line("MULTI");
    assert!(client.call(&["SET", &long, "1"]).as_error().is_some());
    assert_error(&client.call_line("EXEC"), "EXECABORT");
    assert_eq!(client.call_line("DEBUG CHECKPOINT"), simple("OK"));
}

#[test]
fn an_http_request_ends_the_connection_before_its_body() {
    let site = Site::start(&["--requirepass", "word"]);
    let body = "\r\nAUTH word\r\nSET from-web 1\r\nEXEC\r\n";
    for before in [&[][..], &["AUTH word"], &["AUTH word", "MULTI"]] {
        for head in ["POST / HTTP/1.1\r\n", "PUT / HTTP/1.1\r\n", "host: h\r\n"] {
            let mut browser = site.client();
            for line in before {
                assert_eq!(browser.call_line(line), simple("OK"));
            }
            browser.send([head, body].concat().as_bytes());
            assert_eq!(browser.next_reply(), None, "{head} after {before:?}");
        }
    }
    site.client()
        .expect(&[("AUTH word", "OK"), ("EXISTS from-web", "0")]);
}

#[test]
fn the_access_to_a_key_depends_on_the_options() {
    let site = Site::start(&[]);
    let mut client = site.client();
    for (command, expected) in [
        ("SET k get", "[[k [OW update]]]"),
        ("SET k v IFEQ old", "[[k [RW update]]]"),
        ("SET k v GET", "[[k [RW access update]]]"),
        ("DELEX k", "[[k [RM delete]]]"),
        ("DELEX k IFEQ old", "[[k [RW delete]]]"),
        ("BITFIELD k GET u8 0", "[[k [RO access]]]"),
        ("XGROUP DESTROY k g", "[[k [RW delete]]]"),
        (
            "ZINTERSTORE k 9 a",
            "ERR Invalid arguments specified for command",
        ),
    ] {
        let line = format!("COMMAND GETKEYSANDFLAGS {command}");
        assert_eq!(client.line(&line), expected, "{command}");
    }
}

#[test]
fn the_validation_of_dumps_can_be_requested_but_not_disabled() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.ok(&["CONFIG", "SET", "sanitize-dump-payload", "yes"]);
    client.fails_saying(
        &["CONFIG", "SET", "sanitize-dump-payload", "no"],
        "always validated",
    );
}
