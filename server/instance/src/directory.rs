//! The addresses that clients are given: those of this instance, and those of the nodes of a sharded cluster.

use crate::base::machine::uptime_ms;
use crate::state::Instance;
use std::collections::BTreeMap;
use std::time::Duration;
use tandem_config::deployment;
use tandem_link::shards::{Layout, entrances};
use tandem_proto::shards::{Announcement, Node, Roster};
use tandem_proto::{Address, Contact, Contacts, InstanceId, ShardId, Side};
use tokio::time::sleep;

/// Least time that a former entrance has to answer a command that is under way.
const FORMER_ENTRANCE_WAIT: Duration = Duration::from_millis(500);

/// The addresses of the client port of each instance of a shard.
type NodeAddresses = BTreeMap<InstanceId, Vec<Address>>;

impl Instance {
    /// Returns how clients reach this instance.
    pub fn contacts(&self) -> Contacts {
        let config = self.config.read();
        let host = deployment::host().or_else(|| config.replica_announce_ip.clone());
        let internal = Contact {
            host: host.unwrap_or_default(),
            port: config.client_port(),
            rw_port: self.routing.port.get().copied().flatten().unwrap_or(0),
            sentinel_port: config.sentinel_port,
        };
        let if_open = |own: u16, port: u16| if own == 0 { 0 } else { port };
        let external = config.external_address.clone().map(|given| Contact {
            rw_port: if_open(internal.rw_port, given.rw_port),
            sentinel_port: if_open(internal.sentinel_port, given.sentinel_port),
            ..given
        });
        Contacts {
            internal: Some(internal),
            external,
        }
    }

    /// Keeps an announcement. Returns whether it has changed the entrance of its shard.
    pub fn hear_entrance(&self, announcement: Announcement) -> bool {
        let Some(directory) = self.shards.directory() else {
            return false;
        };
        let mut known = self.shards.entrances.write();
        known.hear(announcement, &directory, uptime_ms())
    }

    fn announcement_of(&self, shard: ShardId) -> Option<Announcement> {
        let directory = self.shards.directory()?;
        let known = self.shards.entrances.read();
        known.get(shard, &directory, uptime_ms()).cloned()
    }

    /// Returns the address at which other shards call a shard: the announced one, or else the one in the map.
    pub fn entrance_of(&self, shard: ShardId) -> Option<Address> {
        let layout = self.shards.layout()?;
        let listed = layout.shard(shard)?;
        let announced = self.announcement_of(shard).and_then(|it| it.route.address);
        Some(announced.unwrap_or_else(|| listed.primary.clone()))
    }

    /// Resolves soon after a shard has left an address. A hung entrance would otherwise hold up its callers until their
    /// timeouts.
    pub async fn entrance_left(&self, shard: ShardId, address: &Address) {
        loop {
            let has_left = self.entrance_of(shard).as_ref() != Some(address);
            sleep(FORMER_ENTRANCE_WAIT).await;
            if has_left {
                return;
            }
        }
    }

    /// Returns the known addresses of the instances of each shard.
    pub fn node_addresses(&self) -> BTreeMap<ShardId, NodeAddresses> {
        let directory = self.shards.directory().unwrap_or_default();
        let mut all = BTreeMap::<ShardId, NodeAddresses>::new();
        for (shard, roster) in &directory.shards {
            let announcement = self.announcement_of(*shard);
            for node in &roster.nodes {
                if let Some(addresses) = addresses_of(node, announcement.as_ref()) {
                    let nodes = all.entry(*shard).or_default();
                    nodes.insert(node.instance_id.clone(), addresses);
                }
            }
        }
        all
    }

    /// Returns the instances of a shard: those in the directory, with the announced master. For its own shard, a master
    /// knows of a switch before either.
    pub fn roster(&self, layout: &Layout, shard: ShardId) -> Option<Roster> {
        let directory = self.shards.directory();
        let mut roster = directory?.shards.get(&shard)?.clone();
        let announcement = self.announcement_of(shard);
        if let Some(announcement) = &announcement {
            entrances::correct(&mut roster, announcement);
        }
        if shard == layout.assignment.shard
            && let Some(route) = self.routing.status().and_then(|it| it.route)
            && let Some(master) = roster.nodes.first()
            && master.instance_id != route.holder
            && announcement.is_none_or(|it| it.route.rank() < route.rank())
        {
            let own_id = self.meta().instance_id;
            let knows_better = if route.holder == own_id {
                self.routing.serves()
            } else {
                master.instance_id == own_id
            };
            if knows_better {
                roster.promote(&route.holder);
            }
        }
        Some(roster)
    }

    /// Whether the clients of one side know the shard of this instance by the addresses of its instances.
    pub fn is_listed(&self, side: Side) -> bool {
        let layout = self.shards.layout();
        layout.is_some_and(|it| self.master_of(&it, it.assignment.shard, side).is_some())
    }

    /// Returns the address of the master of a shard, if the directory has one for this side.
    pub fn master_of(&self, layout: &Layout, shard: ShardId, side: Side) -> Option<Address> {
        let roster = self.roster(layout, shard)?;
        Some(roster.nodes.first()?.contacts.on(side)?.address(true))
    }
}

/// Returns the last IP address of a node, which needs no DNS, and its stable name, which outlasts its pod.
fn addresses_of(node: &Node, announcement: Option<&Announcement>) -> Option<Vec<Address>> {
    let mut last = node.address.clone()?;
    if let Some(Announcement { route, .. }) = announcement
        && route.holder == node.instance_id
        && let Some(announced) = &route.address
    {
        last.host.clone_from(&announced.host);
    }
    let mut addresses = vec![last];
    addresses.extend(node.contacts.internal.as_ref().map(|it| it.address(false)));
    addresses.dedup();
    Some(addresses)
}
