//! The journal of conflicts: who has its entries, and who may read them.

use crate::gate::Gate;
use crate::support::{Client, Site, pair, primary_with_replica, until, write_apart};
use tandem_config::deployment::IDENTITY_FILE;
use tandem_proto::conflict::{Conflict, Excerpt, Page, Rule, Write};
use tandem_proto::{Epoch, ServerId, StoredDatabase};

fn read(client: &mut Client, options: &str) -> Vec<Conflict> {
    let reply = client.call_line(&format!("TANDEM CONFLICTS {options}"));
    Page::parse(&reply).expect("a page").conflicts
}

fn conflict(key: &str) -> Conflict {
    let write = |server_id| Write {
        server_id: ServerId(server_id),
        epoch: Epoch(1),
        incarnation: 2,
        sequence: 3,
        time_ms: 4_000_000_000_000,
        value: Some(Excerpt::of(b"v")),
    };
    Conflict {
        database: 0,
        key: key.into(),
        field: None,
        rule: Rule::LaterValue,
        loser: write(1),
        winner: write(2),
        count: 1,
    }
}

fn wait_for_entries(site: &Site, count: usize) {
    let mut client = site.client();
    until("the journal has all entries", || {
        read(&mut client, "0").len() == count
    });
}

#[test]
fn the_loser_of_a_cut_pair_is_known_after_a_restart_and_a_promotion() {
    let (mut one, mut two) = pair(&[]);
    two.end();
    one.client().ok(&["SET", "k", "1"]);
    one.end();
    two.begin();
    two.client().ok(&["SET", "k", "2"]);
    one.begin();
    wait_for_entries(&one, 1);
    wait_for_entries(&two, 1);
    let entries = read(&mut one.client(), "0");
    let lost = entries[0].loser.server_id.to_string();
    assert_eq!(entries[0].loser.value, Some(Excerpt::of(lost.as_bytes())));
    let won = entries[0].winner.server_id.to_string();
    one.client().wait_for_value("k", &won);

    two.end();
    one.client().ok(&["DEBUG", "CHECKPOINT"]);
    assert!(one.directory().join("conflicts").exists());
    one.restart();
    assert_eq!(read(&mut one.client(), "0"), entries);
    assert_eq!(one.number("tandem", "conflicts_overruled"), 1);

    let replica = one.start_replica(&[]);
    wait_for_entries(&replica, 1);
    one.end();
    replica.client().ok(&["REPLICAOF", "NO", "ONE"]);
    assert_eq!(read(&mut replica.client(), "0"), entries);
}

#[test]
fn a_hot_key_takes_one_entry_on_every_instance() {
    let (mut one, mut two) = pair(&["--conflict-journal-entries", "10"]);
    two.end();
    let mut client = one.client();
    client.ok(&["SET", "order", "paid"]);
    for beat in 0..50 {
        client.ok(&["SET", "heartbeat", &beat.to_string()]);
    }
    one.end();
    two.begin();
    two.client().ok(&["SET", "order", "cancelled"]);
    two.client().ok(&["SET", "heartbeat", "last"]);
    one.begin();
    for site in [&one, &two] {
        until("all lost writes are counted", || {
            site.number("tandem", "conflicts_overruled") == 51
        });
        assert_eq!(site.number("tandem", "conflicts_folded"), 49);
        let mut client = site.client();
        assert_eq!(read(&mut client, "MATCH order")[0].count, 1);
        let hot = read(&mut client, "MATCH heartbeat").remove(0);
        assert_eq!(hot.count, 50);
        assert_eq!(hot.loser.value, Some(Excerpt::of(b"49")));
    }
}

#[test]
fn a_primary_and_its_replica_exchange_the_conflicts_that_only_one_has_seen() {
    let (primary, replica) = primary_with_replica(&[]);
    primary
        .database(StoredDatabase(0))
        .note_conflicts(vec![conflict("a")]);
    replica
        .database(StoredDatabase(0))
        .note_conflicts(vec![conflict("b")]);
    wait_for_entries(&primary, 2);
    wait_for_entries(&replica, 2);

    // The link to the first replica becomes idle while the second one starts.
    let second = primary.start_replica(&[]);
    wait_for_entries(&second, 2);
    second
        .database(StoredDatabase(0))
        .note_conflicts(vec![conflict("c")]);
    wait_for_entries(&replica, 3);
}

#[test]
fn a_reply_follows_patterns_permissions_swaps_and_settings() {
    let site = Site::start(&[]);
    site.database(StoredDatabase(0))
        .note_conflicts(vec![conflict("a"), conflict("b")]);
    let mut admin = site.client();
    assert_eq!(read(&mut admin, "MATCH b*"), [conflict("b")]);
    admin.fails_with(&["TANDEM", "CONFLICTS", "COUNT"], "ERR use");

    admin.expect(&[(
        "ACL SETUSER u on >p +tandem|conflicts %R~a %W~b (+set ~b)",
        "OK",
    )]);
    let mut user = site.client();
    user.ok(&["AUTH", "u", "p"]);
    assert_eq!(read(&mut user, "0"), [conflict("a")]);

    admin.ok(&["SWAPDB", "0", "1"]);
    assert_eq!(read(&mut admin, "DB 0").len(), 0);
    admin.ok(&["CONFIG", "SET", "conflict-journal-values", "no"]);
    assert_eq!(read(&mut admin, "DB 1")[0].loser.value, None);
}

#[test]
fn a_move_to_another_data_set_is_unfinished_until_the_old_journal_is_gone() {
    let primary = Site::start(&[]);
    primary.client().ok(&["SET", "k", "new"]);
    primary
        .database(StoredDatabase(0))
        .note_conflicts(vec![conflict("new")]);
    let gate = Gate::default();
    let site = Site::start_on(&[], gate.machine());
    let mut client = site.client();
    client.ok(&["SET", "k", "old"]);
    site.database(StoredDatabase(0))
        .note_conflicts(vec![conflict("old")]);

    gate.hold_removals("/conflicts");
    client.ask(&["REPLICAOF", "127.0.0.1", &primary.port_text(), "FORCE"]);
    until("the journal is being removed", || gate.is_reached());
    let identity = std::fs::read_to_string(site.directory().join(IDENTITY_FILE)).unwrap();
    gate.open(None);
    assert!(
        identity.contains(r#""unfinished_resync": true"#),
        "{identity}"
    );
    wait_for_entries(&site, 1);
    assert_eq!(read(&mut site.client(), "0"), [conflict("new")]);
    assert_eq!(read(&mut primary.client(), "0"), [conflict("new")]);
}

fn wait_for_values_of(site: &Site, keys: &[&str]) {
    until(&format!("only {keys:?} have values"), || {
        let mut entries = read(&mut site.client(), "0");
        entries.retain(|it| it.loser.value.is_some() || it.winner.value.is_some());
        entries.sort_by(|a, b| a.key.cmp(&b.key));
        (entries.iter().map(|it| &it.key[..])).eq(keys.iter().map(|it| it.as_bytes()))
    });
}

#[test]
#[ignore = "long"]
fn values_leave_the_journal_and_its_file_with_their_key() {
    let (mut one, mut two) = pair(&[]);
    let first = [
        "MSET deleted secret expired secret renewed secret",
        "HSET flushed card secret",
    ];
    let second = ["MSET deleted 2 expired 2 renewed 2", "HSET flushed card 2"];
    write_apart(&mut one, &mut two, &first, &second);
    wait_for_entries(&one, 4);
    wait_for_entries(&two, 4);
    one.client()
        .expect(&[("DEL deleted", "1"), ("PEXPIRE expired 1", "1")]);
    wait_for_values_of(&one, &["flushed", "renewed"]);
    wait_for_values_of(&two, &["flushed", "renewed"]);
    one.client()
        .expect(&[("DEL renewed", "1"), ("SET renewed 3", "OK")]);
    wait_for_values_of(&two, &["flushed"]);
    one.client().ok(&["FLUSHALL"]);
    for site in [&one, &two] {
        wait_for_values_of(site, &[]);
        until("the file has no values", || {
            let file = std::fs::read(site.directory().join("conflicts")).unwrap_or_default();
            !file.is_empty() && !file.windows(6).any(|it| it == b"secret")
        });
    }
    one.restart();
    assert_eq!(read(&mut one.client(), "0").len(), 4);
    wait_for_values_of(&one, &[]);
}

#[test]
#[ignore = "long"]
fn a_value_that_lost_to_the_removal_of_its_key_stays_until_it_is_old() {
    let (mut one, mut two) = pair(&[]);
    one.client()
        .ok(&["JSON.SET", "document", "$", r#"{"a":{"b":1}}"#]);
    crate::support::converged(&one, &two);
    write_apart(
        &mut one,
        &mut two,
        &["JSON.SET document $.a.b 7"],
        &["DEL document"],
    );
    wait_for_entries(&one, 1);
    let mut old = conflict("old");
    (old.loser.time_ms, old.winner.time_ms) = (4, 5);
    one.database(StoredDatabase(0)).note_conflicts(vec![old]);
    wait_for_values_of(&one, &["document"]);
}
