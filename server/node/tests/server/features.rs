//! The table in docs/concepts/features.md says "No" exactly where a server refuses.

use crate::support::{Site, pair};
use std::net::TcpListener;
use tandem_proto::value::Value;

const PAGE: &str = include_str!("../../../../docs/concepts/features.md");

/// A part of each row's name, and a command that uses its feature. `$PORT` belongs to a listener that never answers.
const PROBES: [(&str, &str); 12] = [
    ("Locks", "SET lock owner NX"),
    ("scripts", "EVAL return(1) 0"),
    ("JSON", "JSON.SET document $ 1"),
    ("Eviction", "CONFIG SET maxmemory-policy allkeys-lru"),
    ("Pub/sub", "PUBLISH channel message"),
    ("Users", "ACL SETUSER reader"),
    ("Several databases", "SELECT 1"),
    ("`MOVE`", "MOVE missing 1"),
    ("`SWAPDB`", "SWAPDB 0 1"),
    ("`MIGRATE`", "MIGRATE 127.0.0.1 $PORT missing 0 100"),
    ("from Redis", "TANDEM IMPORT 127.0.0.1 $PORT REPLACE"),
    ("follower", "PSYNC ? -1"),
];

/// Starts the servers of a column. The first accepts writes.
fn start(column: &str) -> Vec<Site> {
    match column {
        "Async mode" => vec![Site::start(&[])],
        "Quorum mode" => crate::quorum::group(&[]).into(),
        "Several masters" => <[Site; 2]>::from(pair(&[])).into(),
        "Duplicated" => {
            let site = Site::start(&["--server-id", "1"]);
            let remote = format!("DUP REMOTE west KEY {}", "0123456789abcdef".repeat(4));
            site.client()
                .expect(&[("DUP CLUSTER east", "OK"), (&remote, "OK")]);
            vec![site]
        }
        "Sharded" => vec![crate::shards::only_shard()],
        _ => panic!("add the column `{column}` to this test"),
    }
}

#[test]
fn the_table_of_features_says_no_where_a_server_refuses() {
    let table: Vec<Vec<&str>> = PAGE
        .lines()
        .take_while(|line| *line != "## Topologies")
        .filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |"))
        .map(|line| line.split(" | ").collect())
        .collect();
    assert_eq!(table.len(), 1 + PROBES.len(), "each row needs a probe");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();

    let mut wrong = Vec::new();
    for (at, column) in table[0].iter().enumerate().skip(1) {
        let mut sites = start(column);
        for (row, (name, command)) in table[1..].iter().zip(PROBES) {
            assert!(row[0].contains(name), "{} is not about {name}", row[0]);
            // An import and a follower exclude each other.
            if name == "follower" {
                sites = start(column);
            }
            let reply = sites[0]
                .client()
                .call_line(&command.replace("$PORT", &port));
            if matches!(reply, Value::Error(_)) != (row[at] == "**No**") {
                wrong.push(format!("{column}, {name}: {}, but {reply:?}", row[at]));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
