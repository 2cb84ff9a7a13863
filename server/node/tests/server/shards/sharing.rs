//! Users, functions, scripts and settings apply to every shard.

use super::growth::{call_as, define};
use super::moves::with_replica;
use super::{Cluster, key_of, words};
use crate::support::{Site, until};
use tandem_proto::ShardId;

fn await_everywhere(sites: &[&Site], line: &str, expected: &str) {
    for site in sites {
        until(&format!("`{line}` gives {expected}"), || {
            site.client().line(line) == expected
        });
    }
}

#[test]
fn definitions_reach_all_instances_of_present_and_future_shards() {
    let (first, second, [third, mut replica]) = (
        Site::start(&words("1")),
        Site::start(&words("2")),
        with_replica("3"),
    );
    let mut cluster = Cluster::new(&[&first, &second]);
    define(&second, "app", 7);
    let digest = second.client().text(&["SCRIPT", "LOAD", "return 5"]);
    second.client().ok(&[
        "CONFIG",
        "SET",
        "slowlog-max-len",
        "9",
        "replica-priority",
        "9",
    ]);
    cluster.add_shard(&third);
    cluster.relocate(0, ShardId(2));
    for round in 0..2 {
        let all = [&first, &second, &third, &replica];
        await_everywhere(&all, "ACL USERS", "[app default]");
        await_everywhere(&all, &format!("SCRIPT EXISTS {digest}"), "[1]");
        await_everywhere(&all, "CONFIG GET slowlog-max-len", "[slowlog-max-len 9]");
        if round == 0 {
            replica.restart();
        }
    }
    assert_eq!(call_as(&third, "app", 0), 7);
    assert_eq!(
        third
            .client()
            .integer(&["EVALSHA", &digest, "1", &key_of(0)]),
        5
    );
    first
        .client()
        .expect(&[("CONFIG GET replica-priority", "[replica-priority 100]")]);

    third.client().expect(&[
        ("ACL DELUSER app", "1"),
        ("FUNCTION DELETE app", "OK"),
        ("SCRIPT FLUSH", "OK"),
    ]);
    let all = [&first, &second, &third, &replica];
    await_everywhere(&all, "ACL USERS", "[default]");
    await_everywhere(&all, "FUNCTION LIST", "[]");
    await_everywhere(&all, &format!("SCRIPT EXISTS {digest}"), "[0]");
}

#[test]
fn a_shard_that_was_away_does_not_bring_back_a_deleted_user() {
    let (first, mut second) = (Site::start(&words("1")), Site::start(&words("2")));
    let _cluster = Cluster::new(&[&first, &second]);
    define(&second, "old", 1);
    await_everywhere(&[&first], "ACL USERS", "[default old]");
    second.end();
    first
        .client()
        .expect(&[("ACL DELUSER old", "1"), ("ACL SETUSER new", "OK")]);
    second.begin();
    await_everywhere(&[&first, &second], "ACL USERS", "[default new]");
}

#[test]
fn a_client_can_still_send_a_library_to_every_shard() {
    let (first, second) = (Site::start(&words("1")), Site::start(&words("2")));
    let _cluster = Cluster::new(&[&first, &second]);
    let load = [
        "FUNCTION",
        "LOAD",
        "#!lua name=l\nredis.register_function('f', function() return 1 end)",
    ];
    assert_eq!(first.client().text(&load), "l");
    await_everywhere(&[&second], "FCALL f 0", "1");
    assert_eq!(second.client().text(&load), "l");
    second.client().fails_saying(&load, "already exists");

    // The second load has to have arrived, or else it could be the later change.
    define(&second, "marker", 0);
    await_everywhere(&[&first], "FCALL marker 0", "0");
    first.client().ok(&["FUNCTION", "DELETE", "l"]);
    await_everywhere(&[&second], "FUNCTION LIST LIBRARYNAME l", "[]");
    second.client().ok(&["FUNCTION", "DELETE", "l"]);
    second
        .client()
        .fails_saying(&["FUNCTION", "DELETE", "l"], "not found");
}

#[test]
fn a_password_can_be_removed_on_every_shard() {
    let (first, second) = (Site::start(&words("1")), Site::start(&words("2")));
    let _cluster = Cluster::new(&[&first, &second]);
    first.client().expect(&[
        ("ACL SETUSER app on >old >new", "OK"),
        ("ACL SETUSER app <old", "OK"),
    ]);
    until("the change has arrived", || {
        second.client().line("ACL LIST") == first.client().line("ACL LIST")
    });
    second
        .client()
        .expect(&[("ACL SETUSER app <old", "OK"), ("AUTH app new", "OK")]);
    second
        .client()
        .fails_saying(&["ACL", "SETUSER", "app", "<old"], "does not exist");
    second
        .client()
        .fails_with(&["AUTH", "app", "old"], "WRONGPASS");
}

#[test]
fn an_edit_on_another_shard_does_not_bring_back_a_password() {
    let first = Site::start(&words("1"));
    let second = Site::start(&words("2"));
    let _cluster = Cluster::new(&[&first, &second]);
    first
        .client()
        .expect(&[("ACL SETUSER app on >leaked", "OK")]);
    await_everywhere(&[&second], "ACL USERS", "[app default]");
    first
        .client()
        .expect(&[("ACL SETUSER app <leaked +time", "OK")]);
    second.client().expect(&[("ACL SETUSER app +ping", "OK")]);
    for site in [&first, &second] {
        await_everywhere(&[site], "ACL DRYRUN app TIME", "OK");
        await_everywhere(&[site], "ACL DRYRUN app PING", "OK");
        site.client()
            .fails_with(&["AUTH", "app", "leaked"], "WRONGPASS");
    }
}

#[test]
fn the_configuration_wins_at_a_start_until_the_setting_is_repeated() {
    let named = [&words("2")[..], &["--slowlog-max-len", "128"]].concat();
    let (first, mut second) = (Site::start(&words("1")), Site::start(&named));
    let _cluster = Cluster::new(&[&first, &second]);
    let (get, set) = (
        "CONFIG GET slowlog-max-len",
        "CONFIG SET slowlog-max-len 9 timeout 900",
    );
    first.client().expect(&[(set, "OK")]);
    await_everywhere(&[&second], get, "[slowlog-max-len 9]");
    second.restart();
    await_everywhere(&[&second], "CONFIG GET timeout", "[timeout 900]");
    second.client().expect(&[(get, "[slowlog-max-len 128]")]);
    first.client().expect(&[(set, "OK")]);
    await_everywhere(&[&second], get, "[slowlog-max-len 9]");
}

#[test]
fn another_shard_gets_a_user_only_when_a_majority_has_it() {
    let first = Site::start(&words("1"));
    let [primary, _second, _third] = crate::quorum::group(&words("2"));
    let _cluster = Cluster::new(&[&first, &primary]);
    crate::quorum::write_alone(&primary, "ACL SETUSER app on >word");
    first.client().expect(&[("ACL USERS", "[default]")]);
    crate::quorum::cut_links(&primary, "1");
    await_everywhere(&[&first], "AUTH app word", "OK");
}
