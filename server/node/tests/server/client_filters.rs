//! The fields and filters of `CLIENT LIST` and `CLIENT KILL`. The replies are those of Redis 8.8, or of Valkey 9.1 for filters
//! that only it has.

use super::support::{Client, Site, until};

/// Connects a client with this name, and runs commands.
fn named(site: &Site, name: &str, lines: &[&str]) -> Client {
    let mut client = site.client();
    client.ok(&["CLIENT", "SETNAME", name]);
    for line in lines {
        assert_eq!(client.line(line), "OK", "{line}");
    }
    client
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Returns the names of the clients that pass the filters.
fn listed(client: &mut Client, filters: &str) -> String {
    let text = client.text(&words(&format!("CLIENT LIST {filters}")));
    let names = text
        .split(' ')
        .filter_map(|field| field.strip_prefix("name="));
    names.collect::<Vec<_>>().join(" ")
}

#[test]
fn filters_select_clients_and_their_negations_select_the_others() {
    let site = Site::start(&[]);
    let mut a = named(&site, "a", &["ACL SETUSER app on >pw +@all"]);
    let library = ["CLIENT SETINFO LIB-NAME lib", "CLIENT SETINFO LIB-VER 1.2"];
    let mut b = named(&site, "b", &library);
    b.expect(&[("SELECT 3", "OK"), ("CLIENT CAPA later REDIRECT", "OK")]);
    let _c = named(
        &site,
        "c",
        &[
            "AUTH app pw",
            "CLIENT CAPA later",
            "CLIENT TRACKING ON",
            "MULTI",
        ],
    );
    until("the transaction is shown", || {
        listed(&mut a, "FLAGS x") == "c"
    });
    until("the database is shown", || listed(&mut a, "DB 3") == "b");
    let ids = format!("ID {} {}", a.line("CLIENT ID"), b.line("CLIENT ID"));
    let address = format!("ADDR {}", b.socket().local_addr().expect("an address"));
    let local = format!("LADDR 127.0.0.1:{}", site.port);
    for (filter, selected, others) in [
        ("name b", "b", "a c"),
        ("LIB-NAME lib", "b", "a c"),
        ("LIB-VER 1.2", "b", "a c"),
        ("DB 0", "a c", "b"),
        ("CAPA r", "b", "a c"),
        ("USER app", "c", "a b"),
        ("FLAGS N", "a b", "c"),
        ("FLAGS tx", "c", "a b"),
        ("FLAGS xP", "", "a b c"),
        ("TYPE primary", "", "a b c"),
        ("IP 127.0.0.1", "a b c", ""),
        ("IP 127.0.0", "", "a b c"),
        (&ids, "a b", "c"),
        (&address, "b", "a c"),
        (&local, "a b c", ""),
    ] {
        assert_eq!(listed(&mut a, filter), selected, "{filter}");
        assert_eq!(listed(&mut a, &format!("NOT-{filter}")), others, "{filter}");
    }
    assert_eq!(listed(&mut a, &format!("{ids} SKIPME yes")), "b");
    assert_eq!(a.line(&format!("CLIENT KILL {ids} NOT-NAME c")), "1");
    assert_eq!(b.next_reply(), None);
    until("one client has left", || listed(&mut a, "") == "a c");
}

#[test]
fn maxage_and_idle_select_old_and_silent_clients() {
    let site = Site::start(&[]);
    let (mut active, mut silent) = (named(&site, "a", &[]), named(&site, "b", &[]));
    active.expect(&[
        ("CLIENT KILL MAXAGE 1000", "0"),
        ("CLIENT KILL IDLE 1000", "0"),
    ]);
    until("one client is idle", || {
        listed(&mut active, "IDLE 1") == "b"
    });
    assert_eq!(listed(&mut active, "MAXAGE 1"), "a b");
    active.expect(&[("CLIENT KILL MAXAGE 1", "1")]);
    assert_eq!(silent.next_reply(), None);
}

#[test]
fn an_invalid_filter_closes_no_connection() {
    let site = Site::start(&[]);
    let (mut client, mut other) = (site.client(), named(&site, "b", &[]));
    for (filter, refusal) in [
        ("MAXAGE 0", "maxage should be greater than 0"),
        ("MAXAGE x", "maxage is not an integer or out of range"),
        ("IDLE -1", "idle should be greater than 0"),
        ("NOT-ID 0", "client-id should be greater than 0"),
        ("NOT-ID NAME b", "client-id should be greater than 0"),
        ("DB 16", "DB number should be between 0 and 15"),
        ("NOT-DB x", "NOT-DB is not an integer or out of range"),
        ("FLAGS Q", "Unknown flags found in the provided filter: Q"),
        ("NOT-CAPA x", "Unknown capa found in the NOT-CAPA filter: x"),
        ("NOT-USER x", "No such user 'x'"),
        ("NOT-IDLE 1", "syntax error"),
        ("NOT-SKIPME no", "syntax error"),
        ("NAME", "syntax error"),
    ] {
        let answer = client.error(&words(&format!("CLIENT KILL NAME b {filter}")));
        assert_eq!(answer, format!("ERR {refusal}"), "{filter}");
    }
    assert_eq!(client.integer(&["CLIENT", "KILL", "LIB-NAME", ""]), 0);
    other.expect(&[("PING", "PONG")]);
}

/// Returns a number from the line of the client with this name.
fn field(observer: &mut Client, name: &str, field: &str) -> u64 {
    let line = observer.text(&["CLIENT", "LIST", "NAME", name]);
    let mut pairs = line.split_whitespace();
    let value = pairs.find_map(|pair| pair.strip_prefix(field)?.strip_prefix('='));
    value.expect("the field").parse().expect("a number")
}

#[test]
fn the_list_counts_watches_traffic_and_commands() {
    let site = Site::start(&["--io-threads", "1"]);
    let mut observer = site.client();
    let mut client = named(&site, "a", &["WATCH x y", "CLIENT NO-TOUCH ON"]);
    assert_eq!(listed(&mut observer, "FLAGS T"), "a");
    assert_eq!(field(&mut observer, "a", "watch"), 2);
    assert_eq!(field(&mut observer, "a", "tot-cmds"), 3);
    assert_eq!(field(&mut observer, "a", "tot-net-out"), 15);
    let before = field(&mut observer, "a", "tot-net-in");
    client.call(&["PING"]);
    assert_eq!(field(&mut observer, "a", "tot-net-in"), before + 14);
}

#[test]
fn client_info_has_the_newer_fields_only_with_extended_replies() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let line = client.text(&["CLIENT", "INFO"]);
    assert!(line.contains(" multi=-1 qbuf="), "{line}");
    assert!(line.ends_with(" lib-ver=\n"), "{line}");
    client.ok(&["CONFIG", "SET", "extended-replies", "yes"]);
    assert!(client.text(&["CLIENT", "INFO"]).ends_with(" tot-cmds=2\n"));
}

#[test]
fn the_list_shows_the_backlog_of_a_slow_subscriber() {
    let site = Site::start(&[]);
    let mut publisher = site.client();
    let mut slow = named(&site, "slow", &[]);
    slow.call(&["SUBSCRIBE", "news"]);
    let message = "x".repeat(256 << 10);
    until("the backlog is shown", || {
        publisher.call(&["PUBLISH", "news", &message]);
        field(&mut publisher, "slow", "omem") > 0
    });
}

#[test]
fn a_monitor_outlasts_the_idle_timeout() {
    let site = Site::start(&["--timeout", "1", "--io-threads", "1"]);
    let _monitor = named(&site, "monitor", &["MONITOR"]);
    let mut idle = named(&site, "idle", &[]);
    assert_eq!(idle.next_reply(), None);
    assert_eq!(listed(&mut site.client(), "FLAGS O"), "monitor");
}
