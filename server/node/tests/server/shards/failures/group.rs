//! The instances of a shard, on simulated machines that can fail.

use crate::gate::Gate;
use crate::quorum::{Boot, IMPATIENT, NEVER_RESTING, await_voters, group_on};
use crate::shards::{SHARD, words};
use crate::support::{Site, pair_on, until, wait_for_replica};
use std::sync::Arc;
use tandem_instance::base::machine::Machine;
use tandem_proto::ShardId;
use tandem_sim::disk::{Crash, SimDisk};

/// Lets writes go on while their syncs are held.
const UNSYNCED: &[&str] = &["--appendfsync", "everysec"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Three voters.
    Quorum,
    /// A primary and a replica.
    Async,
    /// Two masters.
    Pair,
}

pub(super) struct Host {
    pub(super) site: Site,
    pub(super) gate: Gate,
    pub(super) disk: SimDisk,
    boots: u32,
}

fn machine(gate: &Gate, boots: u32) -> Machine {
    Machine {
        clocks: Arc::new(Boot(boots)),
        ..gate.machine()
    }
}

impl Host {
    /// Ends the server. No write reaches its disk from now on, not even one that waits at the gate. A power failure
    /// also loses all that is not synced.
    pub(super) fn fail(&mut self, how: Crash) {
        self.disk.die_after(Some(0));
        self.gate.open(None);
        self.site.end();
        self.disk.crash(how, &mut |_| 0);
        self.boots += u32::from(how == Crash::Power);
    }

    pub(super) fn begin(&mut self) {
        // A server stops without waiting long for a blocked task, which only the end of a process would cut short.
        let link = (
            "127.0.0.1",
            self.site.port + tandem_support::ports::LINK_OFFSET,
        );
        until("the link port is free", || {
            std::net::TcpListener::bind(link).is_ok()
        });
        self.site.begin_on(machine(&self.gate, self.boots));
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // A server cannot stop while it waits at the gate.
        self.gate.open(None);
    }
}

pub(super) struct Group {
    pub(super) kind: Kind,
    /// The first one is the primary, or the master whose address is in the map.
    pub(super) hosts: Vec<Host>,
}

impl Group {
    /// Starts the shard with this number.
    pub(super) fn start(kind: Kind, shard: ShardId) -> Self {
        let disks = [(); 3].map(|()| SimDisk::default());
        let gates = disks.clone().map(Gate::before);
        let machines = gates.each_ref().map(|gate| machine(gate, 0));
        let [first, second, _] = machines.clone();
        let server_id = (10 + shard.0).to_string();
        let sites: Vec<Site> = match kind {
            Kind::Quorum => {
                let words = [IMPATIENT, NEVER_RESTING, &words(&server_id)].concat();
                group_on(&words, &machines).into()
            }
            Kind::Async => {
                let words = [UNSYNCED, &words(&server_id)].concat();
                let [mut primary, mut replica] = [(); 2].map(|()| Site::prepare(&words));
                replica.configure(&["--replicaof", "127.0.0.1", &primary.port_text()]);
                primary.begin_on(first);
                replica.begin_on(second);
                vec![primary, replica]
            }
            Kind::Pair => {
                let words = [&SHARD[..], UNSYNCED, &["--on-lost-place", "merge"]].concat();
                <[Site; 2]>::from(pair_on(&words, [first, second])).into()
            }
        };
        let host = |((site, gate), disk)| Host {
            site,
            gate,
            disk,
            boots: 0,
        };
        let hosts = sites.into_iter().zip(gates).zip(disks).map(host).collect();
        let group = Self { kind, hosts };
        group.await_links();
        group
    }

    pub(super) fn primary(&self) -> &Site {
        &self.hosts[0].site
    }

    /// Iterates over the gates of all instances but the primary.
    pub(super) fn other_gates(&self) -> impl Iterator<Item = &Gate> {
        self.hosts[1..].iter().map(|host| &host.gate)
    }

    /// Interrupts the links of the last instance for this number of milliseconds.
    pub(super) fn cut_last_links(&self, ms: &str) {
        let last = self.hosts.last().expect("an instance");
        last.site.client().ok(&["DEBUG", "CUT-LINKS", ms]);
    }

    /// Opens the gates, and ends a cut.
    pub(super) fn release(&self) {
        self.hosts.iter().for_each(|host| host.gate.open(None));
        self.cut_last_links("0");
    }

    /// Promotes the second instance, and makes it the first.
    pub(super) fn promote(&mut self) {
        self.hosts.rotate_left(1);
        until("the promotion", || {
            self.primary().client().line("REPLICAOF NO ONE") == "OK"
        });
    }

    pub(super) fn await_links(&self) {
        let primary = self.primary();
        match self.kind {
            Kind::Quorum => await_voters(primary, 3),
            Kind::Async => wait_for_replica(primary, &self.hosts[1].site),
            Kind::Pair => until("both masters accept writes", || {
                self.hosts.iter().all(|host| host.site.status().writable)
            }),
        }
        until("the replicas are stored", || {
            self.kind == Kind::Pair || primary.status().siblings.len() == self.hosts.len() - 1
        });
    }
}
