//! The map of a sharded cluster as Redis Cluster describes one.
//!
//! A node is an address of the map, not an instance: each shard has a master node, and a replica node if it has
//! replicas. So a failover changes no node, and the health of a node is unknown here.

use crate::state::server::Server;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use tandem_proto::Address;
use tandem_proto::reply::Reply;
use tandem_proto::shards::{SLOTS, slots_of};
use tandem_script::{Digest, digest};

/// An address of a shard.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: Digest,
    address: Address,
    is_master: bool,
    is_myself: bool,
}

impl Node {
    fn hostname(&self) -> Option<&str> {
        let host = self.address.host.as_str();
        host.parse::<IpAddr>().is_err().then_some(host)
    }
}

/// A shard with its slots.
#[derive(Debug)]
pub(crate) struct Shard {
    pub(crate) id: Digest,
    /// The master comes first.
    pub(crate) nodes: Vec<Node>,
    /// In ascending order. No two are adjacent.
    ranges: Vec<RangeInclusive<u16>>,
}

/// All shards. There are none before the first map.
#[derive(Debug, Default)]
pub(crate) struct Topology {
    shards: Vec<Shard>,
    epoch: u64,
    /// Whether clients have to use TLS.
    is_encrypted: bool,
    /// Replication offset of this instance.
    offset: u64,
}

impl Topology {
    /// Returns the cluster as this instance routes it.
    pub(crate) fn of(server: &Server) -> Self {
        let instance = &server.instance;
        let Some(layout) = instance.shards.layout() else {
            return Self::default();
        };
        let (map, is_primary) = (&layout.assignment.map, instance.is_writable());
        // A mark can name a shard that the map does not have yet.
        let owner = |(number, entry): (u32, &tandem_proto::shards::Partition)| {
            let owner = layout.owner(number);
            layout.shard(owner).map_or(entry.shard, |_| owner)
        };
        let owners: Vec<u32> = map.numbered().map(owner).collect();
        let shards = map.shards.iter().map(|(number, shard)| {
            let id = |part: &str| digest(format!("{}/{number}/{part}", map.id).as_bytes());
            let node = |address: &Address, is_master: bool| Node {
                id: id(if is_master { "master" } else { "replica" }),
                address: address.clone(),
                is_master,
                is_myself: *number == layout.assignment.shard
                    && is_master == (is_primary || shard.replicas.is_none()),
            };
            let mut nodes = vec![node(&shard.primary, true)];
            nodes.extend(shard.replicas.iter().map(|address| node(address, false)));
            Shard {
                id: id("shard"),
                nodes,
                ranges: ranges_of(&owners, *number),
            }
        });
        let is_encrypted = instance.config.read().port == 0;
        Self {
            shards: shards.collect(),
            epoch: map.epoch,
            is_encrypted,
            offset: super::info::offset(server),
        }
    }

    fn nodes(&self) -> impl Iterator<Item = (&Shard, &Node)> {
        let shards = self.shards.iter();
        shards.flat_map(|shard| shard.nodes.iter().map(move |node| (shard, node)))
    }

    /// Returns the node that leads to this instance.
    pub(crate) fn myself(&self) -> Option<(&Shard, &Node)> {
        self.nodes().find(|(_, node)| node.is_myself)
    }

    /// Returns the shard of the node with this id.
    pub(crate) fn shard_of(&self, id: &[u8]) -> Option<&Shard> {
        let found = self.nodes().find(|(_, node)| node.id == id);
        found.map(|(shard, _)| shard)
    }

    /// Returns the text of `CLUSTER INFO`.
    pub(crate) fn summary(&self) -> String {
        let size = self
            .shards
            .iter()
            .filter(|it| !it.ranges.is_empty())
            .count();
        let (state, slots) = if size > 0 { ("ok", SLOTS) } else { ("fail", 0) };
        let (nodes, epoch) = (self.nodes().count(), self.epoch);
        format!(
            "cluster_state:{state}\r\ncluster_slots_assigned:{slots}\r\ncluster_slots_ok:{slots}\r\n\
             cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:{nodes}\r\ncluster_size:{size}\r\n\
             cluster_current_epoch:{epoch}\r\ncluster_my_epoch:{epoch}\r\n\
             cluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n"
        )
    }

    /// Returns the text of `CLUSTER NODES`.
    pub(crate) fn lines(&self) -> String {
        let line = |(shard, node)| self.line(shard, node) + "\n";
        self.nodes().map(line).collect()
    }

    /// Returns the line of a node. The port of the cluster bus is 0, because there is none.
    pub(crate) fn line(&self, shard: &Shard, node: &Node) -> String {
        let (id, address, epoch) = (node.id.escape_ascii(), &node.address, self.epoch);
        let myself = if node.is_myself { "myself," } else { "" };
        if !node.is_master {
            let master = shard.nodes[0].id.escape_ascii();
            return format!("{id} {address}@0 {myself}slave {master} 0 0 {epoch} connected");
        }
        let ranges = shard.ranges.iter();
        let ranges = ranges.map(|range| format!(" {}-{}", range.start(), range.end()));
        let head = format!("{id} {address}@0 {myself}master - 0 0 {epoch} connected");
        std::iter::once(head).chain(ranges).collect()
    }

    /// Writes the reply to `CLUSTER SLOTS`.
    pub(crate) fn write_slots(&self, reply: &mut Reply<'_>) {
        let shards = self.shards.iter();
        let ranges = shards.flat_map(|shard| shard.ranges.iter().map(move |range| (range, shard)));
        let mut ranges: Vec<_> = ranges.collect();
        ranges.sort_unstable_by_key(|(range, _)| range.start());
        reply.array(ranges.len());
        for (range, shard) in ranges {
            reply.array(2 + shard.nodes.len());
            write_range(range, reply);
            for node in &shard.nodes {
                reply.array(4);
                reply.bulk(node.address.host.as_bytes());
                reply.integer(node.address.port.into());
                reply.bulk(&node.id);
                reply.map(0);
            }
        }
    }

    /// Writes the reply to `CLUSTER SHARDS`.
    pub(crate) fn write_shards(&self, reply: &mut Reply<'_>) {
        reply.array(self.shards.len());
        for shard in &self.shards {
            reply.map(2);
            reply.bulk(b"slots");
            reply.array(2 * shard.ranges.len());
            for range in &shard.ranges {
                write_range(range, reply);
            }
            reply.bulk(b"nodes");
            reply.array(shard.nodes.len());
            for node in &shard.nodes {
                self.write_node(node, reply);
            }
        }
    }

    fn write_node(&self, node: &Node, reply: &mut Reply<'_>) {
        let (host, hostname) = (node.address.host.as_str(), node.hostname());
        let role = if node.is_master { "master" } else { "replica" };
        let port_name = if self.is_encrypted {
            "tls-port"
        } else {
            "port"
        };
        reply.map(7 + usize::from(hostname.is_some()));
        reply.bulk(b"id");
        reply.bulk(&node.id);
        reply.bulk(port_name.as_bytes());
        reply.integer(node.address.port.into());
        let texts = [("ip", host), ("endpoint", host)].into_iter();
        let texts = texts.chain(hostname.map(|name| ("hostname", name)));
        for (name, text) in texts.chain([("role", role)]) {
            reply.bulk(name.as_bytes());
            reply.bulk(text.as_bytes());
        }
        reply.bulk(b"replication-offset");
        reply.integer(if node.is_myself {
            self.offset as i64
        } else {
            0
        });
        reply.bulk(b"health");
        reply.bulk(b"online");
    }
}

/// Returns the slots of a shard, given the owner of each partition.
fn ranges_of(owners: &[u32], shard: u32) -> Vec<RangeInclusive<u16>> {
    let mut ranges: Vec<RangeInclusive<u16>> = Vec::new();
    for (partition, _) in (0..).zip(owners).filter(|(_, owner)| **owner == shard) {
        let slots = slots_of(partition, owners.len() as u32);
        match ranges.last_mut() {
            Some(last) if last.end() + 1 == *slots.start() => *last = *last.start()..=*slots.end(),
            _ => ranges.push(slots),
        }
    }
    ranges
}

fn write_range(range: &RangeInclusive<u16>, reply: &mut Reply<'_>) {
    reply.integer((*range.start()).into());
    reply.integer((*range.end()).into());
}
