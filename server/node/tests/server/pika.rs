//! The commands and the second password that applications of Pika use.

use super::support::Site;

const ADMIN: [&str; 2] = ["--requirepass", "admin"];

#[test]
fn a_pattern_deletes_at_most_a_hundred_keys_of_a_type() {
    let site = Site::start(&[]);
    let mut client = site.client();
    // So many that the search leaves the I/O thread.
    for batch in 0..100 {
        let pairs: Vec<_> = (0..1000)
            .map(|it| format!("other:{batch}:{it} v"))
            .collect();
        assert_eq!(client.line(&format!("MSET {}", pairs.join(" "))), "OK");
    }
    for number in 0..130 {
        client.line(&format!("SET job:{number} v"));
    }
    client.line("HSET job:hash f v");
    for (line, reply) in [
        ("PKPATTERNMATCHDEL job:* list", "0"),
        ("PKPATTERNMATCHDEL job:* HASH", "1"),
        ("PKPATTERNMATCHDEL job:* string 5", "5"),
        ("PKPATTERNMATCHDEL job:* 5", "5"),
        ("PKPATTERNMATCHDEL job:*", "100"),
        ("PKPATTERNMATCHDEL job:*", "20"),
        ("PKPATTERNMATCHDEL job:* table", "ERR syntax error"),
        ("DBSIZE", "100000"),
    ] {
        assert_eq!(client.line(line), reply, "{line}");
    }
    assert!(
        client
            .line("PKPATTERNMATCHDEL * 101")
            .contains("from 1 to 100")
    );
}

#[test]
fn a_pattern_returns_zero_only_when_no_key_is_left() {
    let site = Site::start(&[]);
    let pairs: Vec<_> = (0..20_000).map(|it| format!("k{it} v")).collect();
    assert_eq!(
        site.client().line(&format!("MSET {}", pairs.join(" "))),
        "OK"
    );
    std::thread::scope(|scope| {
        for mut client in [site.client(), site.client()] {
            scope.spawn(move || {
                while client.line("PKPATTERNMATCHDEL k11*") != "0" {}
                assert_eq!(client.line("KEYS k11*"), "[]");
            });
        }
    });
}

#[test]
fn a_pattern_deletes_only_what_the_user_may_delete() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.line("MSET own:1 v foreign v");
    client.line("ACL SETUSER app on >secret ~own:* +@all");
    client.ok(&["AUTH", "app", "secret"]);
    assert_eq!(client.line("PKPATTERNMATCHDEL *"), "1");
    assert_eq!(site.client().line("EXISTS foreign"), "1");
}

#[test]
fn scans_by_name_are_refused_with_their_alternative() {
    let site = Site::start(&[]);
    let reply = site.client().line("PKSCANRANGE string a z");
    assert!(
        reply.starts_with("ERR unknown command") && reply.contains("BYLEX"),
        "{reply}"
    );
}

#[test]
fn the_second_password_logs_in_a_user_without_the_blacklisted_commands() {
    let limited = [
        "--userpass",
        "app",
        "--userblacklist",
        "FLUSHALL, keys,scanx",
    ];
    let site = Site::start(&[&ADMIN[..], &limited].concat());
    let mut admin = site.client();
    let mut app = site.client();
    admin.ok(&["AUTH", "admin"]);
    app.ok(&["AUTH", "app"]);
    app.ok(&["PKSETEXAT", "k", "99999999999", "v"]);
    assert_eq!(app.line("EXPIRETIME k"), "99999999999");
    for line in [
        "FLUSHALL",
        "KEYS *",
        "REPLICAOF NO ONE",
        "TANDEM STATUS",
        "ACL SETUSER me",
    ] {
        assert!(app.line(line).starts_with("NOPERM"), "{line}");
    }
    admin.ok(&["CONFIG", "SET", "userblacklist", "get"]);
    assert!(app.line("GET k").starts_with("NOPERM"));
    app.ok(&["FLUSHALL"]);
    assert!(
        admin
            .line("CONFIG SET userblacklist flushal")
            .starts_with("ERR")
    );

    // As in Pika, the administrator's password takes precedence.
    admin.ok(&["CONFIG", "SET", "userpass", "admin"]);
    let mut client = site.client();
    assert!(client.line("AUTH app").starts_with("WRONGPASS"));
    client.ok(&["AUTH", "admin"]);
    assert_eq!(client.line("ACL WHOAMI"), "default");
}

#[test]
fn a_stored_limited_user_needs_no_name_if_it_has_a_password() {
    let site = Site::start(&ADMIN);
    let mut admin = site.client();
    admin.ok(&["AUTH", "admin"]);
    admin.ok(&["ACL", "SETUSER", "limit", "on", "nopass", "+@all"]);
    assert!(site.client().line("AUTH app").starts_with("WRONGPASS"));
    admin.ok(&["ACL", "SETUSER", "limit", ">app"]);
    let mut client = site.client();
    client.ok(&["AUTH", "app"]);
    assert_eq!(client.line("ACL WHOAMI"), "limit");
}
