//! JSON documents and Bloom filters are ordinary keys of a server.

use crate::support::{Site, converged, pair, until};

#[test]
fn two_masters_converge_under_random_commands_and_after_a_restart() {
    let commands = [
        r#"JSON.MERGE j $ {"n":0,"m%":[%,{"a":%}]}"#,
        "JSON.NUMINCRBY j $..* %",
        "JSON.ARRAPPEND j $.* %",
        "JSON.ARRPOP j $.* 0",
        "JSON.DEL j $.m%",
        "JSON.SET j $.*[0] {}",
        "BF.MADD f %%% %%% %%%",
    ];
    let (mut one, two) = pair(&[]);
    let (mut random, mut clients) = (fastrand::Rng::with_seed(1), [one.client(), two.client()]);
    for _ in 0..300 {
        // Both commands are under way at once.
        for client in &mut clients {
            let line = commands[random.usize(..commands.len())].chars();
            let line: String = line
                .map(|it| {
                    if it == '%' {
                        random.char('1'..='9')
                    } else {
                        it
                    }
                })
                .collect();
            client.ask(&line.split(' ').collect::<Vec<_>>());
        }
        for client in &mut clients {
            client.reply();
        }
    }
    converged(&one, &two);
    let dumps = |site: &Site| ["j", "f"].map(|key| site.client().call(&["DUMP", key]));
    let expected = dumps(&two);
    assert!(two.client().integer(&["BF.CARD", "f"]) > 100);
    one.restart();
    assert_eq!(dumps(&one), expected);
}

#[test]
fn scripts_scans_permissions_and_events_know_both_types() {
    let site = Site::start(&["--notify-keyspace-events", "Ed"]);
    let (mut client, mut listener) = (site.client(), site.client());
    listener.line("PSUBSCRIBE __keyevent@0__:*");
    client.ok(&["JSON.SET", "j", "$", r#"{"a":[]}"#]);
    let script =
        "redis.call('BF.MADD', KEYS[2], 1) return redis.call('JSON.ARRAPPEND', KEYS[1], 'a', 1)";
    assert_eq!(client.integer(&["EVAL", script, "2", "j", "f"]), 1);
    for event in ["json.set j", "bf.add f", "json.arrappend j"] {
        assert_eq!(
            listener.next_line(),
            format!("[pmessage __keyevent@0__:* __keyevent@0__:{event}]")
        );
    }
    client.expect(&[
        ("SCAN 0 TYPE rejson-rl COUNT 99", "[0 [j]]"),
        ("SCAN 0 TYPE MBbloom-- COUNT 99", "[0 [f]]"),
        ("COMMAND GETKEYS JSON.MSET a $ 1 b $ 2", "[a b]"),
        (
            "ACL SETUSER reader on nopass ~* +@json +@bloom -@write",
            "OK",
        ),
        ("ACL DRYRUN reader JSON.GET j", "OK"),
        ("ACL DRYRUN reader BF.EXISTS f 1", "OK"),
    ]);
    assert!(
        client
            .line("ACL DRYRUN reader JSON.DEL j")
            .contains("no permissions")
    );
    assert!(
        client
            .line("INFO modules")
            .contains("module:name=ReJSON,ver=80800,")
    );
    client.fails_with(&["JSON\x0eGET", "j"], "ERR unknown command");
}

#[test]
fn long_writes_run_although_their_client_has_left() {
    let site = Site::start(&[]);
    let mut reader = site.client();
    let records = r#"{"id":1},"#.repeat(50_000);
    let document = format!(r#"{{"n":0,"records":[{records}1]}}"#);
    reader.ok(&["JSON.SET", "j", "$", &document]);
    let mut gone = site.client();
    // The reply to the first command provokes a reset.
    gone.send(b"SELECT 0\r\nJSON.NUMINCRBY j $..n 1\r\nJSON.NUMINCRBY j $..n 1\r\nSET last 1\r\n");
    drop(gone);
    until("the last write has run", || reader.line("GET last") == "1");
    reader.expect(&[("JSON.GET j .n", "2")]);
}
