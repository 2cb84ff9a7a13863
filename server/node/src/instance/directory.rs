//! The addresses that clients are given: those of this instance, and those of the nodes of a sharded cluster.

use super::state::Instance;
use tandem_config::deployment;
use tandem_link::shards::Layout;
use tandem_proto::shards::{Health, Roster};
use tandem_proto::{Address, Contact, Contacts, Side};

impl Instance {
    /// Returns how clients reach this instance.
    pub(crate) fn contacts(&self) -> Contacts {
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

    /// Returns the instances of a shard. For its own shard, a master knows of a switch before the directory does.
    pub(crate) fn roster(&self, layout: &Layout, shard: u32) -> Option<Roster> {
        let directory = self.shards.directory();
        let mut roster = directory?.shards.get(&shard)?.clone();
        let is_own = shard == layout.assignment.shard;
        if is_own && let Some(route) = self.routing.status().and_then(|it| it.route) {
            let own_id = self.meta().instance_id;
            let knows_better = if route.holder == own_id {
                self.routing.serves()
            } else {
                roster
                    .nodes
                    .first()
                    .is_some_and(|it| it.instance_id == own_id)
            };
            let holder = roster
                .nodes
                .iter()
                .position(|it| it.instance_id == route.holder);
            if let Some(at @ 1..) = holder.filter(|_| knows_better) {
                roster.nodes.swap(0, at);
                (roster.nodes[0].health, roster.is_down) = (Health::Online, false);
            }
        }
        Some(roster)
    }

    /// Whether the clients of one side know the shard of this instance by the addresses of its instances.
    pub(crate) fn is_listed(&self, side: Side) -> bool {
        let layout = self.shards.layout();
        layout.is_some_and(|it| self.master_of(&it, it.assignment.shard, side).is_some())
    }

    /// Returns the address of the master of a shard, if the directory has one for this side.
    pub(crate) fn master_of(&self, layout: &Layout, shard: u32, side: Side) -> Option<Address> {
        let roster = self.roster(layout, shard)?;
        Some(roster.nodes.first()?.contacts.on(side)?.address(true))
    }
}
