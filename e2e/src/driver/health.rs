//! Compares the status with what clients find.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use crate::client::wait_for;
use crate::story::Instance;
use crate::story::instance::command;

/// Time in which the status must report a fault.
pub const REPORT_LIMIT: Duration = Duration::from_secs(30);
/// Pause between two reads of the status.
pub const PAUSE: Duration = Duration::from_millis(200);
/// Time in which a healthy instance answers.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The instances that must have the same data: those of a resource, a shard, or both sides of a duplication.
#[derive(Debug)]
pub struct Copies {
    /// The Services that accept writes, beginning with `-rw`.
    pub entrances: Vec<Instance>,
    /// All instances.
    pub instances: Vec<Instance>,
    /// Size of each quorum among them.
    pub voter_count: usize,
    /// Their databases.
    pub databases: Vec<u32>,
    /// The start of the keys of the first database.
    pub tag: String,
}

/// Waits until both the status and the probes say that all is well. Fails if only the status does so for long.
///
/// `status` fails while the status reports a fault. `is_quiet` says that no client writes, so that all copies must be
/// equal.
pub fn heals(
    limit: Duration,
    is_quiet: bool,
    status: impl Fn() -> Result<Vec<Copies>>,
) -> Result<()> {
    let begun = Instant::now();
    let mut claimed = None;
    loop {
        match status().map(|all| all.iter().try_for_each(|it| it.probe(is_quiet))) {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(found)) => {
                let since = *claimed.get_or_insert_with(Instant::now);
                ensure!(
                    since.elapsed() < REPORT_LIMIT,
                    "the status says Ready, but {found:#}"
                );
            }
            Err(fault) if begun.elapsed() > limit => bail!("it has not healed: {fault:#}"),
            Err(_) => claimed = None,
        }
        std::thread::sleep(PAUSE);
    }
}

/// Fails unless a new connection can write. Returns the key and the value.
pub fn write(entrance: Instance, tag: &str) -> Result<(String, String)> {
    let key = format!("{tag}probe");
    let value = fastrand::u64(..).to_string();
    command(&["SET", &key, &value]).exec(&mut entrance.connect_with(PROBE_TIMEOUT)?)?;
    Ok((key, value))
}

impl Copies {
    /// Fails unless a write reaches all instances, and each of them could take over.
    fn probe(&self, is_quiet: bool) -> Result<()> {
        let (key, value) = write(self.entrances[0], &self.tag)?;
        for instance in &self.instances {
            let status = instance.status_within(PROBE_TIMEOUT)?;
            ensure!(
                status.eligible && !status.volume_full,
                "{instance} has a defect: {status:?}"
            );
            let voters = status.leader().map(|it| it.in_sync.len());
            ensure!(
                voters.is_none_or(|it| it == self.voter_count),
                "{instance} has {voters:?} voters in sync"
            );
            let mut connection = instance.connect_with(PROBE_TIMEOUT)?;
            command(&["READONLY"]).exec(&mut connection).ok();
            wait_for(&format!("a write on {instance}"), PROBE_TIMEOUT, || {
                let found: Option<String> = command(&["GET", &key]).query(&mut connection)?;
                Ok(found.filter(|it| *it == value))
            })?;
        }
        if !is_quiet {
            return Ok(());
        }
        for database in &self.databases {
            let digests = self.instances.iter().map(|it| it.digest(*database));
            let digests = digests.collect::<Result<Vec<_>>>()?;
            ensure!(
                digests.iter().all(|it| *it == digests[0]),
                "database {database} differs: {digests:?}"
            );
        }
        Ok(())
    }
}
