//! The background comparison of the copies on both ends of a link.

use tandem_proto::status::audit::AuditStatus;

use crate::support::{Site, converged, pair, primary_with_replica, until, wait_for_replica};

fn audit(source: &Site) -> AuditStatus {
    let receivers = source.status().receivers;
    receivers
        .into_iter()
        .find_map(|it| it.audit)
        .unwrap_or_default()
}

/// Runs `write` until a pass has found no difference.
fn await_equal(source: &Site, mut write: impl FnMut()) {
    let mut client = source.client();
    let mut rate = 100_000_000_u64;
    until("the copies are found equal", || {
        write();
        // Another rate ends any pause.
        rate += 1;
        client.ok(&["CONFIG", "SET", "audit-rate", &rate.to_string()]);
        let found = audit(source);
        assert_eq!(found.differing_keys, 0, "{found:?}");
        found.equal_at_ms.is_some()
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
