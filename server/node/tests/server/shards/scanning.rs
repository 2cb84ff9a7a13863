//! `CLUSTERSCAN`.

use super::{Cluster, Follower, PARTITIONS, keys_of, words};
use crate::support::Site;
use std::collections::BTreeSet;
use tandem_proto::ShardId;
use tandem_proto::shards::slot_of;

/// Scans with these options, and calls `between` after each step.
fn scan(client: &mut Follower, options: &[&str], mut between: impl FnMut()) -> BTreeSet<String> {
    let (mut cursor, mut found) = ("0".to_owned(), BTreeSet::new());
    loop {
        let reply = client.call(&[&["CLUSTERSCAN", &cursor], options].concat());
        let Some([next, keys]) = reply.as_elements() else {
            panic!("{reply:?}");
        };
        let keys = keys.as_elements().into_iter().flatten();
        found.extend(keys.filter_map(|key| key.as_str().map(str::to_owned)));
        next.as_str().expect("a cursor").clone_into(&mut cursor);
        if cursor == "0" {
            return found;
        }
        between();
    }
}

#[test]
fn a_scan_of_the_cluster_misses_no_key_while_partitions_move() {
    let (one, two) = (Site::start(&words("1")), Site::start(&words("2")));
    let (mut cluster, mut client) = (Cluster::new(&[&one, &two]), Follower::new(one.port));
    let keys: BTreeSet<String> = (0..PARTITIONS - 1)
        .flat_map(|it| keys_of(it).take(60))
        .collect();
    for key in &keys {
        client.call(&["SET", key, "v"]);
    }
    // The first move takes a partition away in the middle of its scan.
    let mut moves = [None, Some((0, 1)), Some((1, 0)), None, Some((2, 1))].into_iter();
    let found = scan(&mut client, &["COUNT", "25"], || {
        if let Some((partition, to)) = moves.next().flatten() {
            cluster.relocate(partition, ShardId(to));
        }
    });
    assert_eq!((found, moves.len()), (keys, 0));

    client.call(&["SADD", "{a}set", "m"]);
    client.call(&["SET", "{a}text", "v"]);
    let (slot, mut steps) = (slot_of(b"a").to_string(), 0);
    assert_eq!(
        scan(&mut client, &["MATCH", "{a}*"], || steps += 1).len(),
        2
    );
    assert_eq!(steps, 1, "only the slot of the pattern is scanned");
    assert_eq!(
        scan(&mut client, &["SLOT", &slot, "TYPE", "set"], || {}),
        ["{a}set".to_owned()].into()
    );
    for (line, error) in [
        ("0 SLOT 16384", "out of range slot"),
        ("0 COUNT 0", "syntax"),
        ("0-{a}-x", "Invalid cursor"),
    ] {
        let words: Vec<&str> = ["CLUSTERSCAN"].into_iter().chain(line.split(' ')).collect();
        let reply = client.call(&words);
        assert!(
            reply.as_error().is_some_and(|it| it.contains(error)),
            "{reply:?}"
        );
    }
}
