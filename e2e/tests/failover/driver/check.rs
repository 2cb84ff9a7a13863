//! Compares the status with what clients find.

use anyhow::{Context as _, Result, ensure};
use tandem_api::hub_cluster::HUB;
use tandem_e2e::client::wait_for;
use tandem_e2e::driver::health::{self, Copies, PAUSE, REPORT_LIMIT};

use super::world::{Kind, Unit, World};

/// Waits until the resource has healed. See [`health::heals`].
pub(super) fn heals(world: &World, is_quiet: bool) -> Result<()> {
    health::heals(world.disk.heal_limit(), is_quiet, || {
        let units = world.units()?;
        world.check_status(&units)?;
        units.iter().map(|it| copies_of(world, it)).collect()
    })
}

/// Waits until the status admits a fault.
pub(super) fn is_reported(world: &World) -> Result<()> {
    wait_for("a status that is not Ready", REPORT_LIMIT, || {
        std::thread::sleep(PAUSE);
        Ok(admits_fault(world)?.then_some(()))
    })
}

pub(super) fn admits_fault(world: &World) -> Result<bool> {
    Ok(world.units()?.iter().any(|it| !it.report.is("Ready")))
}

/// Waits until every instance has this user, and no other one but the default.
pub(super) fn has_only_user(world: &World, name: &str) -> Result<()> {
    wait_for("the same users everywhere", REPORT_LIMIT, || {
        for unit in world.units()? {
            for instance in unit.report.instances()? {
                let users: Vec<String> = instance.ask(&["ACL", "USERS"])?;
                ensure!(users == ["default", name], "{instance} has {users:?}");
            }
        }
        Ok(Some(()))
    })
}

/// Fails unless `-rw` accepts a write. Returns its key and value.
pub(super) fn write(world: &World, unit: &Unit) -> Result<(String, String)> {
    health::write(unit.entrances()?[0], &first_tag(world, unit)?)
}

fn first_tag(world: &World, unit: &Unit) -> Result<String> {
    let database = *unit.databases.first().context("no partition")?;
    Ok(world.tags()[database as usize].clone())
}

fn copies_of(world: &World, unit: &Unit) -> Result<Copies> {
    let members = unit.report.members.iter();
    let voters = members.filter(|it| world.kind != Kind::Hub || it.slot == HUB);
    Ok(Copies {
        entrances: unit.entrances()?,
        instances: unit.report.instances()?,
        voter_count: voters.count(),
        databases: unit.databases.clone(),
        tag: first_tag(world, unit)?,
    })
}
