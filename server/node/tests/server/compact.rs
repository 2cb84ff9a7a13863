//! `COMPACT`, and the fields of `INFO` that show its effect.

use crate::shards::only_shard;
use crate::support::{Site, converged, primary_with_replica, until};
use tandem_proto::StoredDatabase;

const KEYS: u64 = 40;
const VALUE_BYTES: u64 = 10_000;

fn fill(site: &Site) {
    let mut client = site.client();
    for key in 0..KEYS {
        let mut value = vec![0; VALUE_BYTES as usize];
        fastrand::fill(&mut value);
        client.ok(&[b"SET", key.to_string().as_bytes(), &value]);
    }
    client.ok(&["SAVE"]);
}

/// Deletes too few keys for a compaction to begin by itself.
fn delete_some(site: &Site) {
    for key in ["0", "1", "2"] {
        assert_eq!(site.client().integer(&["DEL", key]), 1);
    }
}

fn assert_frees_space(site: &Site, command: &[&str]) {
    let before = site.number("persistence", "table_bytes");
    let mut client = site.client();
    client.ok(command);
    client.wait_for_info("persistence", "is_compact", "No");
    assert_eq!(client.info("stats", "is_compact").as_deref(), Some("No"));
    let after = site.number("persistence", "table_bytes");
    assert!(after + 2 * VALUE_BYTES < before, "{after} of {before}");
    client.wait_for_info("persistence", "garbage_bytes", "0");
    until("the step is counted", || {
        site.number("persistence", "compaction_written_bytes") > 0
    });
}

#[test]
fn a_primary_and_its_replica_each_free_the_space_of_deleted_keys() {
    let (primary, replica) = primary_with_replica(&[]);
    fill(&primary);
    converged(&primary, &replica);
    replica.client().ok(&["SAVE"]);
    delete_some(&primary);
    converged(&primary, &replica);
    assert_frees_space(&primary, &["COMPACT"]);
    assert_frees_space(&replica, &["COMPACT", "String"]);
    converged(&primary, &replica);
    assert_eq!(replica.client().integer(&["DBSIZE"]), KEYS as i64 - 3);
}

#[test]
fn a_shard_compacts_all_its_partitions() {
    let site = only_shard();
    fill(&site);
    delete_some(&site);
    site.client()
        .fails_with(&["COMPACT", "db1"], "ERR invalid DB");
    assert_frees_space(&site, &["COMPACT", "db0"]);
}

#[test]
fn databases_are_named_as_clients_select_them() {
    let site = Site::start(&[]);
    fill(&site);
    delete_some(&site);
    let mut client = site.client();
    client.ok(&["SWAPDB", "0", "3"]);
    for name in ["", "0", "db", "db0,", "db-1", "db256", "strings"] {
        client.fails_with(&["COMPACT", name], "ERR invalid DB");
    }
    client.fails_with(&["COMPACT", "db0", "db1"], "ERR invalid DB type");
    client.fails_with(&["COMPACT", "db0", "all", "now"], "ERR wrong number");
    assert_frees_space(&site, &["COMPACT", "db3,db5", "all"]);
}

#[test]
fn a_request_is_on_disk_before_its_reply() {
    let alone = ["COMPACT db0"];
    let in_transaction = ["MULTI", "COMPACT db0", "EXEC"];
    for lines in [&alone[..], &in_transaction[..]] {
        let site = Site::start(&[]);
        fill(&site);
        delete_some(&site);
        let before = site.number("persistence", "table_bytes");
        let mut client = site.client();
        for line in lines {
            client.call_line(line);
        }
        // A request passes through these states in this order.
        assert!(
            site.directory().join("compact.json").exists()
                || site
                    .database(StoredDatabase(0))
                    .compaction_report()
                    .is_requested
                || site.number("persistence", "table_bytes") < before
        );
    }
}

#[test]
fn a_start_serves_the_request_that_a_crash_has_left() {
    let mut site = Site::start(&[]);
    fill(&site);
    delete_some(&site);
    let before = site.number("persistence", "table_bytes");
    site.end();
    let file = site.directory().join("compact.json");
    std::fs::write(&file, r#"{"databases": [0]}"#).unwrap();
    site.begin();
    until("the space is free", || {
        site.number("persistence", "table_bytes") + 2 * VALUE_BYTES < before
    });
    until("the request is removed", || !file.exists());
}
