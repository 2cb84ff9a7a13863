//! In quorum mode, a change of users takes effect when a majority has it.

use crate::gate::Gate;
use crate::quorum::{
    await_voters, cut_links, group, promote, send_alone, start_voters, write_alone,
};
use crate::support::{Client, Site, assert_error, free_port, simple, until};
use crate::waiting::{await_loss, default_group};
use tandem_instance::base::machine::Machine;

fn asking(port: u16, line: &str) -> Client {
    let mut client = Client::connect(port);
    client.ask_line(line);
    client
}

fn has_reply(client: &Client) -> bool {
    client.socket().set_nonblocking(true).expect("nonblocking");
    let looked = client.socket().peek(&mut [0]);
    client.socket().set_nonblocking(false).expect("blocking");
    looked.is_ok()
}

fn await_login(site: &Site, line: &str) {
    until(line, || site.client().line(line) == "OK");
}

#[test]
fn new_users_passwords_and_rules_wait_for_the_majority_and_the_old_ones_work() {
    let [primary, _second, _third] = default_group();
    // A pipeline sees its own changes.
    let mut app = primary.client();
    app.send(b"ACL SETUSER gone on >word\r\nACL SETUSER app on >old +echo\r\nAUTH app old\r\n");
    assert_eq!([(); 3].map(|()| app.next_line()), ["OK"; 3]);
    app = primary.client();
    app.send(b"MULTI\r\nACL SETUSER tried on +ping\r\nACL DRYRUN tried PING\r\nEXEC\r\n");
    let replies = [(); 4].map(|()| app.next_line());
    assert_eq!(replies, ["OK", "QUEUED", "QUEUED", "[OK OK]"]);
    app.expect(&[("AUTH app old", "OK")]);

    let changes = [
        "MULTI",
        "ACL SETUSER new on >word +@all",
        "ACL SETUSER app resetpass >fresh -echo +time",
        "ACL DELUSER gone",
        "EXEC",
    ];
    let _admin = send_alone(&primary, &changes.join("\r\n"));
    await_loss(&primary);
    let lines = ["AUTH new word", "AUTH app fresh", "HELLO 2 AUTH new word"];
    let waiting = lines.map(|line| asking(primary.port, line));
    let mut wrong = asking(primary.port, "AUTH new guess");
    let logins = [("AUTH gone word", "OK"), ("AUTH app old", "OK")];
    primary.client().expect(&logins);
    app.expect(&[("ECHO still", "still")]);
    app.fails_with(&["TIME"], "NOPERM");
    assert!(!waiting.iter().chain([&wrong]).any(has_reply));

    cut_links(&primary, "1");
    let [new, fresh, hello] = waiting.map(|mut client| client.next_line());
    assert_eq!([new, fresh], ["OK", "OK"]);
    assert!(hello.starts_with("[server redis"), "{hello}");
    assert_error(&wrong.reply(), "WRONGPASS");
    app.fails_with(&["ECHO", "over"], "NOPERM");
    let mut client = primary.client();
    client.fails_with(&["AUTH", "gone", "word"], "WRONGPASS");
}

#[test]
fn a_user_that_a_failover_discards_never_logs_in() {
    let [old, new, _third] = group(&[]);
    write_alone(&old, "ACL SETUSER lost on >word");
    let mut client = old.client();
    client.fails_with(&["AUTH", "lost", "word"], "MASTERDOWN");

    promote(&new);
    new.client().ok(&["ACL", "SETUSER", "kept", "on", ">word"]);
    cut_links(&old, "1");
    await_voters(&new, 3);
    await_login(&old, "AUTH kept word");
    let mut client = old.client();
    client.fails_with(&["AUTH", "lost", "word"], "WRONGPASS");
}

#[test]
fn a_replica_and_its_sentinel_port_wait_for_the_commit_of_a_user() {
    let disk = Gate::default();
    let machines = [disk.machine(), Machine::default(), Machine::default()];
    let [primary, mut replica, mut third] = start_voters(&["--appendfsync", "always"], &machines);
    let sentinel = free_port();
    replica.configure(&["--sentinel-port", &sentinel.to_string()]);
    replica.restart();
    primary
        .client()
        .ok(&["ACL", "SETUSER", "old", "on", ">word"]);
    third.end();
    await_login(&replica, "AUTH old word");

    // The replica gets the record, but the primary's own copy does not count until it is synced.
    disk.hold_logs("/db256/log/");
    let _admin = asking(primary.port, "ACL SETUSER app on >word");
    // The record is in the store before the users are loaded from it. Until then, the login is simply refused.
    until("the replica has the user", || replica.knows_user("app"));
    let mut waiting = asking(replica.port, "AUTH app word");
    let replies =
        ["AUTH old word", "AUTH app word"].map(|line| asking(sentinel, line).next_reply());
    let was_answered = has_reply(&waiting);
    disk.open(None);
    assert_eq!(replies, [Some(simple("OK")), None]);
    assert!(!was_answered, "{:?}", waiting.next_reply());
    assert_eq!(waiting.next_line(), "OK");
    assert_eq!(asking(sentinel, "AUTH app word").next_line(), "OK");
}

#[test]
fn a_restarted_voter_accepts_only_what_it_has_seen_committed() {
    let [mut primary, mut second, mut third] = group(&[]);
    let mut admin = primary.client();
    admin.expect(&[("ACL SETUSER app on >old >revoked +echo", "OK")]);
    until("the commit is stored", || {
        let file = std::fs::read_to_string(primary.directory().join("committed-users.json"));
        file.is_ok_and(|it| it.contains("app"))
    });
    let changes =
        "MULTI\r\nACL SETUSER new on >word\r\nACL SETUSER app >fresh <revoked +time\r\nEXEC";
    let _admin = send_alone(&primary, changes);
    until("the primary has the user", || primary.knows_user("new"));
    second.end();
    third.end();
    primary.restart();

    for line in ["AUTH new word", "AUTH app fresh", "AUTH app revoked"] {
        assert_ne!(primary.client().line(line), "OK", "{line}");
    }
    let mut app = primary.client();
    app.expect(&[("AUTH app old", "OK"), ("ECHO still", "still")]);
    app.fails_with(&["TIME"], "NOPERM");
    second.begin();
    third.begin();
    await_login(&second, "AUTH app old");
    until("the changes are committed or discarded", || {
        !primary
            .client()
            .line("AUTH new word")
            .contains("MASTERDOWN")
    });
}
