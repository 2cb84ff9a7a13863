//! One round: the clients before, during and after the loss of a site, and the checks of what they wrote.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tandem_e2e::driver::health::REPORT_LIMIT;
use tandem_e2e::driver::{Application, Visitors};
use tandem_e2e::story::{Instance, Ledger, Writers};
use tandem_e2e::wait::wait_until;

use super::outage::Outage;
use super::world::{ABSENCE_BOUND, Kind, RETURN_TIMEOUT, WRITER, World};
use crate::driver::PACE;

/// It must outlast a forced switchover on a busy machine.
const TTL: Duration = Duration::from_secs(12);
/// Time in which a site would act on a bound that has passed. It exceeds the sweep's margin for the skew of clocks.
const OVERTIME: Duration = ABSENCE_BOUND.saturating_add(Duration::from_secs(4));

/// The writes of all rounds, which every instance must have.
#[derive(Default)]
pub(super) struct Written {
    ledger: Ledger,
    applications: Vec<Application>,
    /// Counters of lost sites, each with the highest value that a surviving site held.
    held: Vec<(String, u64)>,
}

impl Written {
    fn check(&self, instance: Instance) -> Result<()> {
        self.ledger.check(instance)?;
        for application in &self.applications {
            application.check(instance)?;
        }
        for (key, held) in &self.held {
            let found = read_counter(instance, key)?;
            ensure!(
                found >= *held,
                "`{key}` is {found} on {instance}, but a surviving site held {held}"
            );
        }
        Ok(())
    }
}

struct Round<'a> {
    number: usize,
    outage: &'a Outage,
    /// Whether the lost site accepts writes before its loss.
    is_writer: bool,
    /// Whether no other site does.
    is_only_writer: bool,
    applications: Vec<Application>,
    /// The writers whose acknowledged writes must all survive.
    writers: Vec<Writers>,
}

pub(super) fn play(
    world: &mut World,
    number: usize,
    outage: &Outage,
    written: &mut Written,
) -> Result<()> {
    let is_only_writer = world.kind == Kind::OneWriter && outage.cluster == WRITER;
    let mut round = Round {
        number,
        outage,
        is_writer: world.kind != Kind::OneWriter || is_only_writer,
        is_only_writer,
        applications: Vec::new(),
        writers: Vec::new(),
    };
    round.start_applications(world).context("before the loss")?;
    round.lose_site(world, written).context("during the loss")?;
    round.return_site(world).context("after the return")?;
    for application in &mut round.applications {
        application.finish()?;
    }
    if is_only_writer {
        round.switch_back(world)?;
    }
    written.applications.extend(round.applications);
    for writers in round.writers {
        written.ledger.merge(writers.finish()?);
    }
    world.heals(true)?;
    let instances = world.instances()?;
    instances.into_iter().try_for_each(|it| written.check(it))
}

impl Round<'_> {
    /// Returns a hash tag, which gives writers counters of their own.
    fn tag(&self, name: &str) -> String {
        format!("{{{name}-{}}}", self.number)
    }

    /// Starts one writer on each Service, and waits until all are served.
    fn start_writers(&self, name: &str, entrances: &[Instance]) -> Result<Writers> {
        let writers = Writers::start(&self.tag(name), entrances, 1, PACE);
        writers.wait_for_more(30)?;
        Ok(writers)
    }

    fn add_writers(&mut self, name: &str, entrances: &[Instance]) -> Result<()> {
        let writers = self.start_writers(name, entrances)?;
        self.writers.push(writers);
        Ok(())
    }

    /// Starts an application on each site that accepts writes, and waits until all instances have their keys.
    fn start_applications(&mut self, world: &World) -> Result<()> {
        let mut entrances = Vec::from_iter(self.is_writer.then_some(self.outage.entrance));
        if !self.is_only_writer {
            entrances.extend(&self.outage.survivors);
        }
        for (index, entrance) in entrances.into_iter().enumerate() {
            let name = format!("application-{}-{index}", self.number);
            self.applications
                .push(Application::start(&name, entrance, TTL)?);
        }
        self.wait_for_applications(&world.instances()?)
    }

    fn wait_for_applications(&self, instances: &[Instance]) -> Result<()> {
        wait_until(
            "the applications' writes have arrived",
            REPORT_LIMIT,
            || {
                for application in &self.applications {
                    instances.iter().try_for_each(|it| application.check(*it))?;
                }
                Ok(())
            },
        )
    }

    /// Takes the site away in the middle of its writes, until its TTLs and all bounds have passed.
    fn lose_site(&mut self, world: &mut World, written: &mut Written) -> Result<()> {
        let outage = self.outage;
        if !self.is_only_writer {
            self.add_writers("survivor", &outage.survivors)?;
        }
        let start_last = || self.start_writers("lost", &[outage.entrance]);
        let last_writers = self.is_writer.then(start_last).transpose()?;
        outage.begin(world)?;
        let expired_at = Instant::now() + TTL;
        if self.is_writer {
            self.applications[0].move_to(outage.survivors[0]);
        }
        if self.is_only_writer {
            world.force_switchover();
        }
        let last_writes = last_writers.map(Writers::finish).transpose()?;
        for application in &mut self.applications {
            application.revoke_sessions()?;
        }
        if self.is_only_writer {
            self.add_writers("survivor", &outage.survivors)?;
        }
        self.wait_for_applications(&outage.survivors)?;
        sleep(expired_at.saturating_duration_since(Instant::now()) + OVERTIME);

        // The last writes of a site may be only on its disks.
        if let Some(ledger) = last_writes.filter(|_| outage.back.has_disks) {
            written.ledger.merge(ledger);
        }
        let counter = format!("{}ledger:count", self.tag("lost"));
        for survivor in &outage.survivors {
            let held = read_counter(*survivor, &counter)?;
            written.held.push((counter.clone(), held));
        }
        self.writers.iter().try_for_each(|it| it.wait_for_more(30))
    }

    /// Brings the site back, and reads from it until the resource has healed.
    fn return_site(&mut self, world: &mut World) -> Result<()> {
        let outage = self.outage;
        let timeout_at = Instant::now() + RETURN_TIMEOUT;
        let serves_alone = outage.back.has_disks && !outage.back.has_network;
        let mut visitors = Visitors::new(&self.applications, serves_alone.then_some(timeout_at));
        visitors.visit_service(outage.entrance);
        for instance in outage.instances()? {
            visitors.visit_instance(instance);
        }
        outage.restore_power(world)?;
        if serves_alone {
            visitors.wait_until_served(world.disk.heal_limit())?;
            if world.kind != Kind::OneWriter {
                self.add_writers("alone", &[outage.entrance])?;
            }
        }
        if !outage.back.has_network {
            sleep(timeout_at.saturating_duration_since(Instant::now()) + OVERTIME);
            outage.restore_network(world);
        }
        if world.kind != Kind::OneWriter {
            self.add_writers("returned", &[outage.entrance])?;
        }
        world.heals(false)?;
        visitors.finish()
    }

    /// Checks that the former writer has accepted its replacement, and makes it the writer again.
    fn switch_back(&mut self, world: &World) -> Result<()> {
        wait_until("both name the new writer", REPORT_LIMIT, || {
            world.has_writer("tj")
        })?;
        let entrance = self.outage.entrance;
        entrance.refuses(&["SET", "refused", "1"], "ReadOnly")?;
        world.switch_back()?;
        self.add_writers("returned", &[entrance])
    }
}

fn read_counter(instance: Instance, key: &str) -> Result<u64> {
    let value: Option<u64> = instance.ask(&["GET", key])?;
    Ok(value.unwrap_or_default())
}
