//! Shards that have only a port for TLS, and require certificates of their clients.

use super::duplication::{KEY, await_value, dialled, for_all};
use super::{Cluster, PARTITIONS, address, key_of, words};
use crate::encrypted::Certificates;
use crate::support::{Site, until};
use tandem_proto::admin::{AdminCommand, ShardsCommand};
use tandem_proto::shards::{ArrivalPhase, Assignment, Map, Partition, Shard, ShardStatus};
use tandem_proto::{ShardId, StoredDatabase};

fn start(certificates: &Certificates, server_id: &str, primary: Option<&Site>) -> Site {
    let mut site = Site::prepare(&words(server_id));
    let files = certificates.configuration("server");
    site.configure(&files.iter().map(String::as_str).collect::<Vec<_>>());
    site.configure(&["--port", "0", "--tls-port", &site.port_text()]);
    site.configure(&["--tls-replication", "yes"]);
    if let Some(primary) = primary {
        site.configure(&["--replicaof", "127.0.0.1", &primary.port_text()]);
    }
    site.begin();
    site
}

/// Returns the last line of the reply to a command.
fn call<A: AsRef<[u8]>>(certificates: &Certificates, site: &Site, args: &[A]) -> String {
    let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
    let reply = certificates.connect(site.port, Some("server")).call(&args);
    let reply = String::from_utf8(reply.expect("a reply")).expect("a text");
    reply.lines().next_back().expect("a line").to_owned()
}

#[test]
#[ignore = "long"]
fn a_partition_moves_and_is_duplicated_between_shards_that_speak_only_tls() {
    let certificates = Certificates::new();
    certificates.sign("server");
    let [old, new] = ["1", "2"].map(|id| start(&certificates, id, None));
    let replica = start(&certificates, "2", Some(&new));
    let shards = [&old, &new].map(|site| Shard {
        primary: address(site.port),
        replicas: None,
    });
    let mut map = Map {
        id: "test".to_owned(),
        epoch: 0,
        shards: (0..).map(ShardId).zip(shards).collect(),
        partitions: vec![Partition::default(); PARTITIONS as usize],
    };
    let mut publish = |shard, moves, to| {
        map.epoch += 1;
        map.partitions[0] = Partition::new(shard, moves, to);
        for (shard, site) in (0..).map(ShardId).zip([&old, &new]) {
            let map = map.clone();
            let set = AdminCommand::Shards(ShardsCommand::Set(Assignment { shard, map }));
            assert_eq!(call(&certificates, site, &set.to_args()), "+OK");
        }
    };
    let (key, value) = (key_of(0), "x".repeat(200 << 10));
    publish(ShardId(0), 0, None);
    assert_eq!(call(&certificates, &old, &["SET", &key, &value]), "+OK");

    publish(ShardId(0), 0, Some(ShardId(1)));
    until("the move is complete", || {
        let json = call(&certificates, &new, &["TANDEM", "SHARDS", "STATUS"]);
        let status: ShardStatus = serde_json::from_str(&json).expect("a status");
        status.arrivals[&0].phase == ArrivalPhase::Complete
    });
    publish(ShardId(1), 1, None);
    assert_eq!(
        call(&certificates, &old, &["GET", &key]),
        format!("-{}", super::commands::moved(&key, &new))
    );
    assert_eq!(call(&certificates, &new, &["GET", &key]), value);
    until("only the new shard has the key", || {
        [&old, &replica].map(|site| site.database(StoredDatabase(0)).cells.keys()) == [0, 1]
    });

    let (west, port) = dialled("11");
    Cluster::named("west", &[&west]);
    west.client().ok(&["DUP", "CLUSTER", "west"]);
    west.client().ok(&["DUP", "REMOTE", "east", "KEY", KEY]);
    for_all(&west, "ADD", &["east"]);
    let remote = format!("DUP REMOTE west KEY {KEY} DIAL 127.0.0.1 {port}");
    for line in ["DUP CLUSTER east", &remote, "DUP ADD 0 west"] {
        let words: Vec<&str> = line.split(' ').collect();
        until(line, || !call(&certificates, &old, &words).starts_with('-'));
    }
    await_value(&west, &key, &value);
}
