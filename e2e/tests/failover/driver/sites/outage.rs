//! Takes a site away and brings it back.
//!
//! A runtime restarts killed processes. The instances of a group are therefore suspended, and killed only at their
//! return. A cluster of a duplication is killed with its runtime.

use std::fmt;

use anyhow::{Context as _, Result};
use fastrand::Rng;
use rustix::process::Signal;
use tandem_api::hub_cluster::HUB;
use tandem_e2e::process::empty_directory;
use tandem_e2e::story::Instance;
use tandem_e2e::story::local::{Member, send, wait_for_exit};

use super::world::{Kind, STANDBY, WRITER, World};
use crate::support::{set_cut, signal_all};

/// The state in which a site returns.
#[derive(Debug, Clone, Copy)]
pub(super) struct Return {
    pub(super) has_disks: bool,
    pub(super) has_network: bool,
}

impl Return {
    pub(super) const ALL: [Self; 4] = [
        Self {
            has_disks: true,
            has_network: true,
        },
        Self {
            has_disks: true,
            has_network: false,
        },
        Self {
            has_disks: false,
            has_network: true,
        },
        Self {
            has_disks: false,
            has_network: false,
        },
    ];
}

/// The loss of one site.
pub(super) struct Outage {
    pub(super) back: Return,
    /// The Service of the lost site.
    pub(super) entrance: Instance,
    /// The Services of the other sites.
    pub(super) survivors: Vec<Instance>,
    /// Index of the cluster that has the site.
    pub(super) cluster: usize,
    lost: Vec<Member>,
    /// The surviving instances of its own cluster to which the site has links.
    neighbours: Vec<Member>,
    /// Whether a cluster that loses its disks also loses the state of its runtime.
    is_rebuilt: bool,
}

impl Outage {
    pub(super) fn draw(world: &World, back: Return, random: &mut Rng) -> Result<Self> {
        match world.kind {
            Kind::Pair => Self::of_group(world, &["a", "b"], back, random),
            Kind::Hub => Self::of_group(world, &["a", "b", "c"], back, random),
            Kind::AllWrite | Kind::OneWriter => Self::of_cluster(world, back, random),
        }
    }

    fn of_group(world: &World, groups: &[&str], back: Return, random: &mut Rng) -> Result<Self> {
        let report = world.clusters[0].local.report()?;
        let group = *random.choice(groups).context("no group")?;
        let has_hub = world.kind == Kind::Hub;
        let hub_primary = if has_hub && random.bool() {
            Some(report.primary(HUB)?.name.clone())
        } else {
            None
        };
        let is_lost = |it: &Member| it.slot == group || hub_primary.as_ref() == Some(&it.name);
        let members = report.members.iter().cloned();
        let (lost, mut neighbours): (Vec<_>, Vec<_>) = members.partition(is_lost);
        neighbours.retain(|it| !has_hub || it.slot == HUB);
        let service = |name: &&str| report.service(name)?.instance();
        let others = groups.iter().filter(|it| **it != group);
        Ok(Self {
            back,
            entrance: service(&group)?,
            survivors: others.map(service).collect::<Result<_>>()?,
            cluster: 0,
            lost,
            neighbours,
            is_rebuilt: false,
        })
    }

    /// Draws the only writer in three of four cases.
    fn of_cluster(world: &World, back: Return, random: &mut Rng) -> Result<Self> {
        let chances = if world.kind == Kind::OneWriter { 4 } else { 2 };
        let (cluster, other) = match random.u8(..chances) {
            0 => (STANDBY, WRITER),
            _ => (WRITER, STANDBY),
        };
        Ok(Self {
            back,
            entrance: world.clusters[cluster].rw,
            survivors: vec![world.clusters[other].rw],
            cluster,
            lost: world.clusters[cluster].local.report()?.members,
            neighbours: Vec::new(),
            is_rebuilt: !back.has_disks && random.bool(),
        })
    }

    /// Returns the instances of the site that have clients.
    pub(super) fn instances(&self) -> Result<Vec<Instance>> {
        let members = self.lost.iter().filter(|it| it.slot != HUB);
        members.map(Member::instance).collect()
    }

    pub(super) fn begin(&self, world: &mut World) -> Result<()> {
        signal_all(&Vec::from_iter(&self.lost), Signal::STOP);
        if let Some(line) = &world.line {
            line.cut();
            world.clusters[self.cluster].local.kill_runtime();
            self.kill()?;
        }
        Ok(())
    }

    /// Lets the instances start again, perhaps without their data or their network.
    pub(super) fn restore_power(&self, world: &mut World) -> Result<()> {
        let local = &mut world.clusters[self.cluster].local;
        if self.is_rebuilt {
            empty_directory(&local.data())?;
        } else if !self.back.has_disks {
            let instances = local.data().join("instances");
            for member in &self.lost {
                empty_directory(&instances.join(&member.name).join("data"))?;
            }
        }
        if let Some(line) = &world.line {
            if self.back.has_network {
                line.heal();
            }
            return local.start_runtime(false);
        }
        // A new process would connect before it could be cut off, so the other ends of its links are cut.
        if !self.back.has_network {
            self.cut_neighbours(true);
        }
        self.kill()
    }

    pub(super) fn restore_network(&self, world: &World) {
        if let Some(line) = &world.line {
            line.heal();
        }
        self.cut_neighbours(false);
    }

    fn cut_neighbours(&self, is_cut: bool) {
        for member in &self.neighbours {
            set_cut(member, is_cut);
        }
    }

    fn kill(&self) -> Result<()> {
        let pids: Vec<u32> = self.lost.iter().filter_map(|it| it.pid).collect();
        pids.iter().try_for_each(|it| send(*it, Signal::KILL))?;
        pids.into_iter().try_for_each(wait_for_exit)
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.lost.iter().map(|it| it.name.as_str()).collect();
        let disks = match (self.back.has_disks, self.is_rebuilt) {
            (true, _) => "with disks",
            (false, false) => "without disks",
            (false, true) => "without any state",
        };
        let network = if self.back.has_network {
            "with"
        } else {
            "before"
        };
        write!(
            f,
            "{} of cluster {}, back {disks}, {network} the network",
            names.join(" "),
            self.cluster
        )
    }
}
