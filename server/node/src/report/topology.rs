//! The map of a sharded cluster as Redis Cluster describes one.
//!
//! The nodes are the instances in the directory. If it lacks a shard, internal clients see the shard's two addresses in
//! the map instead, and external clients do not see the shard.

use crate::state::server::Server;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use tandem_link::quorum::Gate;
use tandem_proto::reply::Reply;
use tandem_proto::shards::{Health, Roster, SLOTS, slots_of};
use tandem_proto::status::LinkKind;
use tandem_proto::{Address, InstanceId, ShardId, Side, StoredDatabase};
use tandem_script::{Digest, digest};

/// An instance of a shard, or an address of it.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: Digest,
    address: Address,
    is_master: bool,
    is_myself: bool,
    health: Health,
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
    /// Whether its slots are not served.
    is_down: bool,
}

/// All shards. There are none before the first map.
#[derive(Debug, Default)]
pub(crate) struct Topology {
    shards: Vec<Shard>,
    epoch: u64,
    /// The fields of `CLUSTER SHARDS` that have the port.
    port_names: &'static [&'static str],
    /// Replication offset of this instance.
    offset: u64,
}

fn port_names(config: &tandem_config::Config) -> &'static [&'static str] {
    match config.port {
        0 if config.tls_allow_plaintext => &["port", "tls-port"],
        0 => &["tls-port"],
        _ => &["port"],
    }
}

impl Topology {
    /// Returns the cluster as this instance routes the clients of one side.
    pub(crate) fn of(server: &Server, side: Side) -> Self {
        let instance = &server.instance;
        let Some(layout) = instance.shards.layout() else {
            return Self::emulated(server);
        };
        let (map, is_primary) = (&layout.assignment.map, instance.is_writable());
        // A mark can name a shard that the map does not have yet.
        let owner = |(number, entry): (StoredDatabase, &tandem_proto::shards::Partition)| {
            let owner = layout.owner(number);
            layout.shard(owner).map_or(entry.shard, |_| owner)
        };
        let owners: Vec<ShardId> = layout.entries().map(owner).collect();
        let own_id = instance.meta().instance_id;
        let shards = map.shards.iter().filter_map(|(number, shard)| {
            let id = |part: &str| digest(format!("{}/{number}/{part}", map.id).as_bytes());
            let is_own = *number == layout.assignment.shard;
            let address = |address: &Address, is_master: bool| Node {
                id: id(if is_master { "master" } else { "replica" }),
                address: address.clone(),
                is_master,
                is_myself: is_own && is_master == (is_primary || shard.replicas.is_none()),
                health: Health::Online,
            };
            let addresses = || {
                let replicas = shard.replicas.iter().map(|it| address(it, false));
                std::iter::once(address(&shard.primary, true))
                    .chain(replicas)
                    .collect()
            };
            let roster = instance.roster(&layout, *number).unwrap_or_default();
            Some(Shard {
                id: id("shard"),
                nodes: instances(&roster, side, &own_id, id)
                    .or_else(|| (side == Side::Internal).then(addresses))?,
                ranges: ranges_of(&owners, *number),
                is_down: roster.is_down || (is_own && is_cut_off(server)),
            })
        });
        let port_names = port_names(&instance.config.read());
        Self {
            shards: shards.collect(),
            epoch: map.epoch,
            port_names,
            offset: super::info::offset(server),
        }
    }

    /// Returns an unsharded server as the only node, if `cluster-emulation` gives its address.
    fn emulated(server: &Server) -> Self {
        let (offset, config) = (super::info::offset(server), server.instance.config.read());
        let address = config
            .cluster_emulation
            .clone()
            .filter(|_| !config.cluster_enabled);
        let shard = address.map(|address| Shard {
            id: digest(format!("{address}/shard").as_bytes()),
            nodes: vec![Node {
                id: digest(format!("{address}/master").as_bytes()),
                address,
                is_master: true,
                is_myself: true,
                health: Health::Online,
            }],
            ranges: vec![slots_of(0, 1)],
            is_down: false,
        });
        Self {
            shards: Vec::from_iter(shard),
            epoch: 0,
            port_names: port_names(&config),
            offset,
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
        let up = self.shards.iter().filter(|it| !it.is_down);
        let served: usize = up
            .flat_map(|it| &it.ranges)
            .map(ExactSizeIterator::len)
            .sum();
        let slots = if self.shards.is_empty() {
            0
        } else {
            SLOTS as usize
        };
        let failed = slots - served;
        let state = if served == SLOTS as usize {
            "ok"
        } else {
            "fail"
        };
        let (nodes, epoch) = (self.nodes().count(), self.epoch);
        format!(
            "cluster_state:{state}\r\ncluster_slots_assigned:{slots}\r\ncluster_slots_ok:{served}\r\n\
             cluster_slots_pfail:0\r\ncluster_slots_fail:{failed}\r\ncluster_known_nodes:{nodes}\r\n\
             cluster_size:{size}\r\ncluster_current_epoch:{epoch}\r\ncluster_my_epoch:{epoch}\r\n\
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
        let (fail, link) = match node.health {
            Health::Failed => (",fail", "disconnected"),
            Health::Online | Health::Loading => ("", "connected"),
        };
        if !node.is_master {
            let master = shard.nodes[0].id.escape_ascii();
            return format!("{id} {address}@0 {myself}slave{fail} {master} 0 0 {epoch} {link}");
        }
        let ranges = shard.ranges.iter();
        let ranges = ranges.map(|range| format!(" {}-{}", range.start(), range.end()));
        let head = format!("{id} {address}@0 {myself}master{fail} - 0 0 {epoch} {link}");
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
            let usable = shard
                .nodes
                .iter()
                .filter(|it| it.is_master || it.health == Health::Online);
            reply.array(2 + usable.clone().count());
            write_range(range, reply);
            for node in usable {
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
        reply.map(6 + self.port_names.len() + usize::from(hostname.is_some()));
        reply.bulk(b"id");
        reply.bulk(&node.id);
        for name in self.port_names {
            reply.bulk(name.as_bytes());
            reply.integer(node.address.port.into());
        }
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
        reply.bulk(match node.health {
            Health::Online => b"online",
            Health::Loading => b"loading",
            Health::Failed => b"fail",
        });
    }
}

/// Returns the instances that the clients of one side can reach; `None` if the master is not among them.
fn instances(
    roster: &Roster,
    side: Side,
    own_id: &InstanceId,
    id: impl Fn(&str) -> Digest,
) -> Option<Vec<Node>> {
    roster.nodes.first()?.contacts.on(side)?;
    let nodes = roster.nodes.iter().enumerate().filter_map(|(at, node)| {
        let is_master = at == 0;
        let is_myself = node.instance_id == *own_id;
        Some(Node {
            id: id(&node.name),
            address: node.contacts.on(side)?.address(is_master),
            is_master,
            is_myself,
            health: node.health,
        })
    });
    Some(nodes.collect())
}

/// Whether this instance lacks its primary or its majority. No directory can reach it then.
fn is_cut_off(server: &Server) -> bool {
    if server.instance.is_writable() {
        return server.instance.gate() == Gate::Shut;
    }
    let links = server.links().map_or_default(|it| it.status().0);
    !links
        .iter()
        .any(|it| it.kind == LinkKind::Replica && it.state.is_up())
}

/// Returns the slots of a shard, given the owner of each partition.
fn ranges_of(owners: &[ShardId], shard: ShardId) -> Vec<RangeInclusive<u16>> {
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
