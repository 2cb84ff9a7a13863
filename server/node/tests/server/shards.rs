//! Shards without an operator: the tests set the map themselves.

mod cancelling;
mod clients;
mod commands;
mod duplication;
mod encrypted;
mod failures;
mod growth;
mod late_writes;
mod messages;
mod moves;
mod nodes;
mod scanning;
mod sharing;

use crate::support::{Client, Site, TIMEOUT, until, until_within};
use std::collections::BTreeMap;
use tandem_proto::admin::{AdminCommand, ShardsCommand};
use tandem_proto::shards::{
    ArrivalPhase, Assignment, Map, Partition, Shard, ShardStatus, partition_of, slot_of,
};
use tandem_proto::value::Value;
use tandem_proto::{Address, ShardId, StoredDatabase};

const PARTITIONS: u32 = 4;
/// Arguments of an instance of a shard.
const SHARD: [&str; 4] = ["--cluster-enabled", "yes", "--databases", "4"];

/// Returns the arguments of an instance of the shard with this server id.
fn words(server_id: &str) -> Vec<&str> {
    [&SHARD[..], &["--server-id", server_id]].concat()
}

/// Iterates over keys of a partition.
fn keys_of(partition: u32) -> impl Iterator<Item = String> {
    let is_inside =
        move |key: &String| partition_of(slot_of(key.as_bytes()), PARTITIONS) == partition;
    (0u64..)
        .map(|number| format!("key{number}"))
        .filter(is_inside)
}

fn key_of(partition: u32) -> String {
    keys_of(partition).next().expect("a key")
}

/// Waits until partition 0 has no object left on a site.
fn await_cleanup(site: &Site) {
    let database = site.database(StoredDatabase(0));
    until("nothing is left of the keys", || {
        let mut objects = 0;
        let count = |_, object: &tandem_merge::Object| {
            objects += u32::from(!object.is_void());
            true
        };
        database.cells.visit_all(count).expect("visits");
        objects == 0
    });
}

fn address(port: u16) -> Address {
    let host = "127.0.0.1".to_owned();
    Address { host, port }
}

/// Starts a shard that has all partitions.
pub(crate) fn only_shard() -> Site {
    let site = Site::start(&words("1"));
    Cluster::new(&[&site]);
    until("the shard serves its partitions", || {
        site.client().line("CLUSTER INFO").contains("state:ok")
    });
    site
}

/// Does what the operator does.
struct Cluster {
    map: Map,
}

impl Cluster {
    /// Gives the partitions to the shards with these primaries, in turn.
    fn new(primaries: &[&Site]) -> Self {
        Self::named("test", primaries)
    }

    fn named(id: &str, primaries: &[&Site]) -> Self {
        let shard = |site: &&Site| Shard {
            primary: address(site.port),
            replicas: None,
        };
        let partition = |number| Partition {
            shard: ShardId(number % primaries.len() as u32),
            ..Partition::default()
        };
        let map = Map {
            id: id.to_owned(),
            epoch: 0,
            shards: (0..)
                .map(ShardId)
                .zip(primaries.iter().map(shard))
                .collect(),
            partitions: (0..PARTITIONS).map(partition).collect(),
        };
        let mut cluster = Self { map };
        cluster.publish();
        cluster
    }

    fn client(&self, shard: ShardId) -> Client {
        Client::connect(self.map.shards[&shard].primary.port)
    }

    /// Sends the map to one shard, and returns the reply.
    fn send(&self, shard: ShardId) -> Value {
        let map = self.map.clone();
        let set = AdminCommand::Shards(ShardsCommand::Set(Assignment { shard, map }));
        self.client(shard).call(&set.to_args())
    }

    /// Sends the map to all shards, with the next epoch.
    fn publish(&mut self) {
        self.map.epoch += 1;
        for shard in self.map.shards.keys() {
            let reply = self.send(*shard);
            assert_eq!(reply.as_str(), Some("OK"), "{reply:?}");
        }
    }

    fn status(&self, shard: ShardId) -> ShardStatus {
        let json = self.client(shard).text(&["TANDEM", "SHARDS", "STATUS"]);
        serde_json::from_str(&json).expect("a status")
    }

    /// Adds a shard without partitions, and returns its number.
    fn add_shard(&mut self, primary: &Site) -> ShardId {
        let number = ShardId(self.map.shards.len() as u32);
        let shard = Shard {
            primary: address(primary.port),
            replicas: None,
        };
        self.map.shards.insert(number, shard);
        self.publish();
        number
    }

    fn order(&mut self, partition: u32, to: ShardId) {
        self.map.partitions[partition as usize].to = Some(to);
        self.publish();
    }

    fn await_phase(&self, partition: u32, phase: ArrivalPhase) {
        let to = self.map.partitions[partition as usize].to.expect("a move");
        let mut last_reason = String::new();
        let what = format!("partition {partition} is {phase:?}");
        // Up to three instances get a full resync in turn, on threads of low priority.
        until_within(3 * TIMEOUT, &what, || {
            let arrival = &self.status(to).arrivals[&partition];
            if arrival.reason != last_reason {
                eprintln!("partition {partition} at shard {to}: {arrival:?}");
                last_reason.clone_from(&arrival.reason);
            }
            arrival.phase == phase
        });
    }

    /// Completes an ordered move, and waits until the old shard has dropped its copy.
    fn complete(&mut self, partition: u32) {
        self.await_phase(partition, ArrivalPhase::Complete);
        let entry = &mut self.map.partitions[partition as usize];
        let from = std::mem::replace(&mut entry.shard, entry.to.take().expect("a move"));
        entry.moves += 1;
        self.publish();
        until("the old copy is gone", || {
            self.status(from).leftovers.is_empty()
        });
    }

    fn relocate(&mut self, partition: u32, to: ShardId) {
        self.order(partition, to);
        self.complete(partition);
    }
}

/// A client that follows `MOVED`.
struct Follower {
    port: u16,
    connections: BTreeMap<u16, Client>,
}

impl Follower {
    fn new(port: u16) -> Self {
        let connections = BTreeMap::new();
        Self { port, connections }
    }

    /// Sends a command. Like a cluster client, it gives up after a few redirections.
    fn call(&mut self, args: &[&str]) -> Value {
        let mut reply = self.call_once(args);
        // A partition can move again while this thread is paused.
        for _ in 0..3 {
            let moved = reply.as_error().filter(|it| it.starts_with("MOVED "));
            let Some((_, port)) = moved.and_then(|it| it.rsplit_once(':')) else {
                break;
            };
            self.port = port.parse().expect("a port");
            reply = self.call_once(args);
        }
        reply
    }

    fn call_once(&mut self, args: &[&str]) -> Value {
        let connection = self.connections.entry(self.port);
        connection
            .or_insert_with_key(|port| Client::connect(*port))
            .call(args)
    }
}
