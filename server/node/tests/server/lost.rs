//! Masters that have lost a record of their log, or the directory of a database.

use tandem_proto::StoredDatabase;
use tandem_store::SYSTEM;

use crate::support::{Site, converged, pair, primary_with_replica, until};

/// Writes 100 keys, stops the server, and damages the record of one key.
fn write_and_damage(site: &mut Site, damaged: i64) {
    let mut client = site.client();
    for key in 0..100 {
        client.ok(&["SET", &format!("key:{key}"), &format!("<{key}>")]);
    }
    site.end();
    let path = site.directory().join("db0/log/log.0000000001");
    let mut bytes = std::fs::read(&path).expect("a segment");
    let value = format!("<{damaged}>");
    let mut windows = bytes.windows(value.len());
    let at = windows.position(|it| it == value.as_bytes());
    bytes[at.expect("the value")] ^= 1;
    std::fs::write(&path, bytes).expect("a writable segment");
}

fn identity(site: &Site) -> serde_json::Value {
    let bytes = std::fs::read(site.directory().join("instance.json")).expect("a file");
    serde_json::from_slice(&bytes).expect("JSON")
}

/// Stops a server once its identity lists a database.
fn end_once_listed(site: &mut Site, number: StoredDatabase) {
    until("the database is listed", || {
        let stored = identity(site);
        let listed = stored["databases"].as_array().expect("a list");
        listed.contains(&serde_json::Value::from(number.0))
    });
    site.end();
}

/// Stops a server, and removes a database that it has listed.
fn lose(site: &mut Site, number: StoredDatabase) {
    end_once_listed(site, number);
    std::fs::remove_dir_all(site.directory().join(format!("db{number}"))).expect("a directory");
}

fn wait_for_refusal(site: &Site, part: &str) {
    until(part, || {
        let links = site.status().links;
        links.iter().any(|link| link.reason.contains(part))
    });
}

#[test]
fn a_peer_gets_the_records_before_a_hole_even_at_the_end_of_the_log() {
    for damaged in [90, 99] {
        let (mut one, mut two) = pair(&[]);
        two.end();
        write_and_damage(&mut one, damaged);
        one.begin();
        two.begin();
        wait_for_refusal(&two, "refused: hole");
        assert_eq!(two.client().integer(&["DBSIZE"]), damaged);
    }
}

#[test]
fn a_handover_brings_the_records_before_a_hole_and_the_others_once_the_loss_is_accepted() {
    let (mut old, mut new) = primary_with_replica(&[]);
    new.end();
    old.client()
        .expect(&[("SELECT 1", "OK"), ("SET intact 1", "OK")]);
    write_and_damage(&mut old, 90);
    new.begin();
    new.client().ok(&["REPLICAOF", "NO", "ONE"]);
    old.configure(&["--replicaof", "127.0.0.1", &new.port_text()]);
    old.begin();
    new.client().wait_for_value("key:89", "<89>");
    assert_eq!(new.client().integer(&["DBSIZE"]), 90);
    let reason = old.status().not_eligible_reason.unwrap();
    assert!(reason.contains("records lost: 1,"), "{reason}");
    let reason = new.try_collect_from(&old).unwrap_err();
    assert!(reason.contains("refused: hole"), "{reason}");
    new.client()
        .expect(&[("SELECT 1", "OK"), ("GET intact", "1")]);

    old.configure(&["--accept-damaged-data", "yes"]);
    old.restart();
    new.client().wait_for_value("key:99", "<99>");
    assert_eq!(new.client().integer(&["DBSIZE"]), 99);
}

#[test]
fn a_database_that_has_lost_its_log_before_its_first_checkpoint_counts_as_lost() {
    let (mut one, mut two) = pair(&[]);
    assert_eq!(one.client().integer(&["EXISTS", "key"]), 0);
    let database = one.directory().join("db0");
    assert!(database.join("NEW").exists());
    one.client().ok(&["SET", "key", "1"]);
    converged(&one, &two);
    two.end();
    end_once_listed(&mut one, StoredDatabase(0));
    // A stop may write a checkpoint, which a kill would not.
    std::fs::remove_dir_all(&database).expect("a directory");
    std::fs::create_dir(&database).expect("a directory");
    std::fs::write(database.join("NEW"), "").expect("a file");
    one.begin();
    assert!(one.identity().lost_databases.contains(&StoredDatabase(0)));
    two.begin();
    one.client().wait_for_value("key", "1");
}

#[test]
fn a_master_refuses_reads_until_its_lost_database_is_back_and_keeps_its_other_writes() {
    for number in [StoredDatabase(0), SYSTEM] {
        let (mut one, mut two) = pair(&[]);
        let has_user = |site: &Site| site.client().line("ACL USERS").contains("app");
        one.client().ok(&["ACL", "SETUSER", "app", "on", ">secret"]);
        one.client().ok(&["SET", "key", "1"]);
        converged(&one, &two);
        until("the user arrives", || has_user(&two));
        two.end();
        one.client().integer(&["COPY", "key", "own", "DB", "1"]);
        lose(&mut one, number);
        one.begin();
        one.restart();
        one.client().fails_with(&["GET", "key"], "LOADING");

        two.begin();
        until("it serves again", || {
            one.status().writable && !one.client().line("GET key").contains("LOADING")
        });
        assert!(has_user(&one));
        let mut client = one.client();
        assert_eq!(client.text(&["GET", "key"]), "1");
        client.ok(&["SELECT", "1"]);
        assert_eq!(client.text(&["GET", "own"]), "1");
    }
}

#[test]
fn a_database_that_both_masters_have_lost_is_given_up_only_on_request() {
    let (mut one, mut two) = pair(&[]);
    one.client().ok(&["SET", "key", "1"]);
    converged(&one, &two);
    lose(&mut one, StoredDatabase(0));
    lose(&mut two, StoredDatabase(0));
    one.configure(&["--boot-role", "waiting"]);
    one.begin();
    two.begin();
    wait_for_refusal(&one, "has lost database 0");
    one.client().fails_with(&["GET", "key"], "LOADING");

    two.configure(&["--accept-damaged-data", "yes"]);
    two.restart();
    until("the first is refilled", || one.status().eligible);
}

#[test]
fn a_database_that_the_source_refuses_stays_lost_when_another_is_refilled() {
    let (mut primary, mut replica) = primary_with_replica(&[]);
    primary.client().ok(&["SET", "key", "1"]);
    converged(&primary, &replica);
    primary
        .client()
        .expect(&[("SELECT 1", "OK"), ("SET key 1", "OK")]);
    lose(&mut replica, StoredDatabase(1));
    lose(&mut replica, StoredDatabase(0));
    write_and_damage(&mut primary, 90);
    primary.configure(&["--boot-role", "resume"]);
    primary.begin();
    replica.begin();
    until("only the refused database is lost", || {
        identity(&replica)["lost_databases"] == serde_json::json!([0])
    });
    assert!(!replica.status().eligible);
}
