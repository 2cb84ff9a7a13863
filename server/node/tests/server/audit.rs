//! The background comparison of the copies on both ends of a link.

use tandem_proto::StoredDatabase;
use tandem_proto::status::audit::AuditStatus;

use crate::support::{Site, converged, pair, primary_with_replica, until, wait_for_replica};

fn audit(source: &Site) -> AuditStatus {
    let receivers = source.status().receivers;
    receivers
        .into_iter()
        .find_map(|it| it.audit)
        .unwrap_or_default()
}

/// Keeps the audit running until its status is as wanted.
fn audit_until(source: &Site, what: &str, mut holds: impl FnMut(&AuditStatus) -> bool) {
    let mut client = source.client();
    let mut rate = 100_000_000_u64;
    until(what, || {
        // Another rate ends any pause.
        rate += 1;
        client.ok(&["CONFIG", "SET", "audit-rate", &rate.to_string()]);
        holds(&audit(source))
    });
}

/// Runs `write` until a pass has found no difference.
fn await_equal(source: &Site, mut write: impl FnMut()) {
    audit_until(source, "the copies are found equal", |found| {
        write();
        assert_eq!(found.differing_keys, 0, "{found:?}");
        found.equal_at_ms.is_some()
    });
}

/// Makes a replica count all records of its primary as held, without applying them.
fn skip_records(primary: &Site, replica: &Site) {
    let history = primary.database(StoredDatabase(0)).commit().history.clone();
    let database = replica.database(StoredDatabase(0));
    let mut commit = database.commit();
    for (index, row) in history.vv.rows() {
        let origin = history.origins.origin(index).expect("is known");
        let local = commit.history.origins.get(&origin).expect("has arrived");
        commit.history.vv.raise(local, row.high);
    }
}

#[test]
fn a_lost_write_is_named_until_its_key_is_written_again() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut writer = primary.client();
    let mut reader = replica.client();
    writer.ok(&["MSET", "equal", "value", "key", "old"]);
    reader.wait_for_value("key", "old");
    reader.ok(&["DEBUG", "CUT-LINKS", "60000"]);
    writer.ok(&["SET", "key", "lost"]);
    skip_records(&primary, &replica);
    reader.ok(&["DEBUG", "CUT-LINKS", "0"]);

    audit_until(&primary, "the key is named", |found| {
        found.differing_keys == 1 && found.keys[0].key == "key"
    });
    assert_eq!(audit(&primary).equal_at_ms, None);
    assert_eq!(reader.text(&["GET", "key"]), "old");

    writer.ok(&["SET", "key", "new"]);
    audit_until(&primary, "the difference is gone", |found| {
        found.differing_keys == 0 && found.equal_at_ms.is_some()
    });
}

#[test]
fn masters_are_found_equal_while_both_write() {
    let (one, two) = pair(&[]);
    one.client().ok(&["SET", "key", "value"]);
    converged(&one, &two);
    let mut clients = [one.client(), two.client()];
    await_equal(&one, || {
        for client in &mut clients {
            client.integer(&["INCR", "counter"]);
        }
    });
}

#[test]
fn the_result_for_a_replica_survives_a_restart_of_its_primary() {
    let (mut primary, replica) = primary_with_replica(&[]);
    primary.client().ok(&["SET", "key", "value"]);
    wait_for_replica(&primary, &replica);
    await_equal(&primary, || {});
    assert!(primary.number("persistence", "audit_equal_time") > 0);
    let file = primary.directory().join("audit.json");
    until("the result is stored", || {
        let text = std::fs::read_to_string(&file);
        text.is_ok_and(|it| !it.contains("\"equal_at_ms\": null"))
    });
    primary.configure(&["--audit-rate", "0"]);
    primary.restart();
    until("the result is shown again", || {
        audit(&primary).equal_at_ms.is_some()
    });
}
