//! Compares the status with what clients find.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::instance::command;

use super::world::{Unit, World};

/// Time in which the resource must be healthy again.
pub(super) const HEAL_LIMIT: Duration = Duration::from_secs(90);
/// Time in which the status must report a fault.
pub(super) const REPORT_LIMIT: Duration = Duration::from_secs(30);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(200);

/// Waits until both the status and the probes say that all is well. Fails if only the status does so for long.
/// `is_quiet` says that no client writes, so that all instances must have the same data.
pub(super) fn heals(world: &World, is_quiet: bool) -> Result<()> {
    let (begun, mut claimed) = (Instant::now(), None);
    loop {
        let status = world
            .units()
            .and_then(|units| world.check_status(&units).map(|()| units));
        let probed = status
            .as_ref()
            .map(|units| units.iter().try_for_each(|it| probe(world, it, is_quiet)));
        match probed {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(found)) => {
                let since = *claimed.get_or_insert_with(Instant::now);
                ensure!(
                    since.elapsed() < REPORT_LIMIT,
                    "the status says Ready, but {found:#}"
                );
            }
            Err(status) if begun.elapsed() > HEAL_LIMIT => bail!("it has not healed: {status:#}"),
            Err(_) => claimed = None,
        }
        std::thread::sleep(PAUSE);
    }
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
    let tag = world.tags()[*unit.databases.first().context("no partition")? as usize].clone();
    let (key, value) = (format!("{tag}probe"), fastrand::u64(..).to_string());
    let mut connection = unit.entrances()?[0].connect_with(PROBE_TIMEOUT)?;
    command(&["SET", &key, &value]).exec(&mut connection)?;
    Ok((key, value))
}

/// Fails unless a write reaches all instances, and each of them could take over.
fn probe(world: &World, unit: &Unit, is_quiet: bool) -> Result<()> {
    let (key, value) = write(world, unit)?;
    let instances = unit.report.instances()?;
    for instance in &instances {
        let status = instance.status_within(PROBE_TIMEOUT)?;
        ensure!(
            status.eligible && !status.volume_full,
            "{instance} has a defect: {status:?}"
        );
        let voters = status.leader().map(|it| it.in_sync.len());
        ensure!(
            voters.is_none_or(|it| it == instances.len()),
            "{instance} has {voters:?} voters in sync"
        );
        let mut connection = instance.connect_with(PROBE_TIMEOUT)?;
        command(&["READONLY"]).exec(&mut connection).ok();
        wait_for(&format!("a write on {instance}"), PROBE_TIMEOUT, || {
            let found: Option<String> = command(&["GET", &key]).query(&mut connection)?;
            Ok(found.filter(|it| *it == value))
        })?;
    }
    for database in unit.databases.iter().filter(|_| is_quiet) {
        let digests: Result<Vec<_>> = instances.iter().map(|it| it.digest(*database)).collect();
        let digests = digests?;
        ensure!(
            digests.iter().all(|it| *it == digests[0]),
            "database {database} differs: {digests:?}"
        );
    }
    Ok(())
}
