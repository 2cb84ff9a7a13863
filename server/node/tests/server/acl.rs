//! Users: where permissions are checked, and how changes reach clients and other instances.

use super::support::{Client, Site, bulk, pair, primary_with_replica, until, wait_for_replica};
use std::collections::BTreeSet;
use tandem_proto::command::{Category, Named};
use tandem_proto::value::Value;
use tandem_support::reference::Redis;

const NO_KEY: &str = "NOPERM No permissions to access a key";

/// Creates the user `app` and logs in.
fn app(site: &Site, rules: &str) -> Client {
    let line = format!("ACL SETUSER app on >secret {rules}");
    assert_eq!(site.client().line(&line), "OK");
    logged_in(site)
}

fn logged_in(site: &Site) -> Client {
    let mut client = site.client();
    client.ok(&["AUTH", "app", "secret"]);
    client
}

#[test]
#[ignore = "needs redis-server"]
fn categories_and_key_permissions_are_those_of_redis() {
    let redis = Redis::start();
    let site = Site::start(&[]);
    let mut clients = [site.client(), Client::connect(redis.port)];
    let mut ask = |line: &str| clients.each_mut().map(|client| client.line(line));
    let names = |text: String| -> BTreeSet<String> {
        let words = text.split(['[', ' ', ']']).filter(|it| !it.is_empty());
        words.map(Into::into).collect()
    };
    let [ours, theirs] = ask("COMMAND LIST").map(names);
    let shared = &ours & &theirs;
    let mut differing = Vec::new();
    for Category { name, .. } in Category::ALL {
        let [ours, theirs] = ask(&format!("ACL CAT {name}")).map(names);
        let odd = &(&ours ^ &theirs) & &shared;
        differing.extend(odd.iter().map(|command| format!("@{name} {command}")));
    }
    ask("ACL SETUSER r +@all %R~*");
    ask("ACL SETUSER w +@all %W~*");
    ask("ACL SETUSER none +@all");
    let has_keys = |one: &Named| !one.spec.keys.is_empty() && shared.contains(&*one.name());
    for named in Named::all().filter(has_keys) {
        // Redis 7.0 lets these two write without the permission.
        if matches!(named.spec.name, "pfmerge" | "pfdebug") {
            continue;
        }
        let arity = named.sub.map_or(named.spec.arity, |sub| sub.arity);
        let count = arity.unsigned_abs() as usize - 1 - usize::from(named.sub.is_some());
        let command = named.name().replace('|', " ") + &" 1".repeat(count);
        for user in ["r", "w", "none"] {
            let [ours, theirs] = ask(&format!("ACL DRYRUN {user} {command}"));
            if (ours == "OK") != (theirs == "OK") {
                differing.push(format!("{user} {command}: {ours}"));
            }
        }
    }
    assert_eq!(differing, [""; 0]);
}

#[test]
fn transactions_and_scripts_are_checked_and_denials_are_logged() {
    let site = Site::start(&[]);
    let (mut admin, mut app) = (site.client(), app(&site, "+@all -@admin ~a*"));
    app.expect(&[
        ("ACL WHOAMI", "app"),
        ("SET a 1", "OK"),
        ("GET b", NO_KEY),
        ("GET b", NO_KEY),
        (
            "TANDEM STATUS",
            "NOPERM User app has no permissions to run the 'tandem' command",
        ),
        (
            "SORT a GET b*",
            "ERR GET option of SORT denied due to insufficient ACL permissions.",
        ),
        (
            "EVAL return(redis.pcall('get','c')) 0",
            "ERR ACL failure in script: No permissions to access a key",
        ),
        ("EVAL return(redis.acl_check_cmd('set','a',2)) 0", "1"),
        ("EVAL return(redis.acl_check_cmd('set','b',2)) 0", "nil"),
        ("MULTI", "OK"),
        (
            "AUTH other guess",
            "ERR Command not allowed inside a transaction",
        ),
        ("DISCARD", "OK"),
        ("MULTI", "OK"),
        ("INCR a", "QUEUED"),
        ("INCR a2", "QUEUED"),
    ]);
    admin.ok(&["ACL", "SETUSER", "app", "resetkeys", "~a"]);
    let aborted = format!("EXECABORT Transaction discarded because of: {NO_KEY}");
    app.expect(&[("EXEC", &aborted), ("GET a", "1")]);
    app.fails_with(&["AUTH", "app", "secret2"], "WRONGPASS");
    let log = admin.line("ACL LOG");
    for entry in [
        "count 2 reason key context toplevel object b username app",
        "count 1 reason key context lua object c username app",
        "count 1 reason key context multi object a2 username app",
        "count 1 reason auth context toplevel object AUTH username app",
    ] {
        assert!(log.contains(entry) && !log.contains("secret"), "{log}");
    }
    admin.expect(&[("CLIENT KILL USER app", "1")]);
}

#[test]
fn waiting_clients_receive_nothing_after_they_have_lost_a_permission() {
    let site = Site::start(&[]);
    let (mut admin, mut blocked) = (site.client(), app(&site, "+@all ~* &*"));
    let (mut lost, mut kept) = (logged_in(&site), logged_in(&site));
    lost.line("SUBSCRIBE lost");
    kept.line("SUBSCRIBE kept");
    blocked.ask(&["BLPOP", "jobs", "0"]);
    site.wait_for_blocked(1);
    admin.send(b"ACL SETUSER app resetkeys resetchannels &kept\r\nRPUSH jobs j\r\n");
    admin.send(b"PUBLISH lost m\r\nPUBLISH kept m\r\n");
    assert_eq!(blocked.next_line(), NO_KEY);
    assert_eq!(lost.next_reply(), None);
    assert_eq!(kept.next_line(), "[message kept m]");
    site.client().expect(&[("LLEN jobs", "1")]);
}

#[test]
fn a_new_user_does_not_inherit_the_connections_of_a_deleted_one() {
    let site = Site::start(&[]);
    let mut old = app(&site, "+ping");
    let mut admin = site.client();
    admin.send(b"ACL DELUSER app\r\nACL SETUSER app on >secret +@all ~*\r\n");
    assert_eq!([admin.next_line(), admin.next_line()], ["1", "OK"]);
    assert_eq!(old.next_reply(), None);

    let mut new = logged_in(&site);
    new.send(b"ACL DELUSER app\r\nSET k v\r\n");
    assert_eq!(new.next_line(), "1");
    while new.next_reply().is_some() {}
    admin.expect(&[("GET k", "nil")]);
}

#[test]
fn users_survive_flush_and_restart_and_reach_replicas() {
    let (mut primary, replica) = primary_with_replica(&[]);
    let mut admin = primary.client();
    admin.expect(&[
        ("ACL SETUSER app on >secret (+get ~a)", "OK"),
        ("FLUSHALL", "OK"),
        ("WAIT 1 0", "1"),
    ]);
    let mut reader = logged_in(&replica);
    assert!(
        replica
            .client()
            .line("ACL DELUSER app")
            .starts_with("READONLY")
    );
    let users = admin.line("ACL LIST");
    primary.restart();
    logged_in(&primary).expect(&[("GET a", "nil"), ("GET b", NO_KEY)]);

    let late = Site::start(&[]);
    let mut discarded = app(&late, "+@all");
    late.client()
        .ok(&["REPLICAOF", "127.0.0.1", &primary.port_text(), "FORCE"]);
    wait_for_replica(&primary, &late);
    assert_eq!(discarded.next_reply(), None);
    until("the full resync has replaced the users", || {
        late.client().line("ACL LIST") == users
    });
    primary
        .client()
        .expect(&[("ACL DELUSER app app other", "1")]);
    assert_eq!(reader.next_reply(), None);
}

#[test]
fn masters_merge_their_users() {
    let (one, two) = pair(&[]);
    one.client().ok(&["ACL", "SETUSER", "a"]);
    two.client().ok(&["ACL", "SETUSER", "b"]);
    for site in [one, two].each_ref() {
        until("both users exist", || {
            site.client().line("ACL USERS") == "[a b default]"
        });
    }
}

#[test]
fn an_edit_on_another_master_undoes_neither_a_revocation_nor_a_deletion() {
    let (one, two) = pair(&[]);
    one.client().expect(&[
        ("ACL SETUSER app on >leaked >secret", "OK"),
        ("ACL SETUSER gone", "OK"),
    ]);
    until("the users have arrived", || {
        two.client().line("ACL USERS") == "[app default gone]"
    });
    one.client().ok(&["DEBUG", "CUT-LINKS", "60000"]);
    one.client().expect(&[("ACL SETUSER app <leaked", "OK")]);
    two.client().expect(&[
        ("ACL SETUSER gone on", "OK"),
        ("ACL SETUSER app +ping", "OK"),
    ]);
    one.client().expect(&[("ACL DELUSER gone", "1")]);
    one.client().ok(&["DEBUG", "CUT-LINKS", "0"]);
    for site in [&one, &two] {
        let mut client = site.client();
        until("the edits have merged", || {
            client.line("ACL DRYRUN app PING") == "OK"
                && client.line("ACL USERS") == "[app default]"
        });
        client.fails_with(&["AUTH", "app", "leaked"], "WRONGPASS");
        client.ok(&["AUTH", "app", "secret"]);
    }
}

#[test]
fn the_later_of_two_crossing_rotations_works_on_both_masters() {
    let (one, mut two) = pair(&[]);
    one.client().expect(&[("ACL SETUSER app on >old", "OK")]);
    until("the user has arrived", || {
        two.client().line("ACL USERS") == "[app default]"
    });
    one.client().ok(&["DEBUG", "CUT-LINKS", "60000"]);
    one.client()
        .expect(&[("ACL SETUSER app resetpass >a +ping", "OK")]);
    two.restart();
    two.client()
        .expect(&[("ACL SETUSER app resetpass >b +time", "OK")]);
    one.client().ok(&["DEBUG", "CUT-LINKS", "0"]);
    for site in [&one, &two] {
        let mut client = site.client();
        until("the edits have merged", || {
            client.line("ACL DRYRUN app PING") == "OK" && client.line("ACL DRYRUN app TIME") == "OK"
        });
        client.fails_with(&["AUTH", "app", "old"], "WRONGPASS");
        client.fails_with(&["AUTH", "app", "a"], "WRONGPASS");
        client.ok(&["AUTH", "app", "b"]);
    }
}

#[test]
fn requirepass_restores_the_default_user_and_no_password_is_shown() {
    let mut site = Site::start(&["--slowlog-log-slower-than", "0"]);
    site.client().ok(&["ACL", "SETUSER", "default", "off"]);
    site.restart();
    site.client()
        .expect(&[("PING", "NOAUTH Authentication required.")]);
    site.configure(&["--requirepass", "secret"]);
    site.restart();
    let (mut admin, mut monitor) = (site.client(), site.client());
    monitor.expect(&[("AUTH secret", "OK"), ("MONITOR", "OK")]);
    admin.expect(&[
        ("AUTH secret", "OK"),
        ("ACL LIST", "[user default on sanitize-payload ~* &* +@all]"),
        ("ACL SETUSER app on >secret2", "OK"),
        ("PING", "PONG"),
    ]);
    assert!(monitor.next_line().ends_with(r#""AUTH" "(redacted)""#));
    assert!(monitor.next_line().ends_with("\"PING\""));
    assert!(admin.line("AUTH app secret").starts_with("WRONGPASS"));
    assert!(
        admin
            .line("ACL SETUSER default off")
            .contains("requirepass")
    );
    assert!(!admin.line("SLOWLOG GET -1").contains("secret"));
}

#[test]
fn anonymous_clients_gain_nothing_when_a_password_is_set() {
    let site = Site::start(&[]);
    let (mut admin, mut anonymous) = (app(&site, "+@all"), site.client());
    admin.ok(&["ACL", "SETUSER", "default", "resetkeys"]);
    anonymous.expect(&[("GET k", NO_KEY)]);
    admin.ok(&["CONFIG", "SET", "requirepass", "new"]);
    assert_eq!(anonymous.next_reply(), None);
}

#[test]
fn the_file_is_reloaded_unless_it_is_invalid_or_locks_the_operator_out() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("users.acl");
    let write = |text: &str| {
        std::fs::write(path.with_extension("new"), text).unwrap();
        std::fs::rename(path.with_extension("new"), &path).unwrap();
    };
    write("user app on >secret +echo");
    let site = Site::start(&[
        "--aclfile",
        path.to_str().unwrap(),
        "--boot-role",
        "waiting",
    ]);
    let (mut admin, mut app) = (site.client(), logged_in(&site));
    admin.ok(&["REPLICAOF", "NO", "ONE"]);
    assert!(admin.line("ACL DELUSER app").contains("edit that file"));
    for (text, error) in [
        ("user app on secret", "line 1, rule 2: Syntax error"),
        ("user default off", "remove the line `user default`"),
    ] {
        write(text);
        assert!(admin.line("ACL LOAD").contains(error), "{text}");
        assert_eq!(app.call(&["ECHO", "x"]), bulk("x"));
    }
    write("user app on >secret +get ~*");
    until("the file is reloaded", || {
        app.call(&["GET", "k"]) == Value::Null
    });
    write("");
    assert_eq!(app.next_reply(), None);
}
