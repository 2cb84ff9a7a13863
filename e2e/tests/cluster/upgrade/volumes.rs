//! Small volumes that are about 70 % full.

use std::ops::RangeInclusive;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tandem_e2e::cluster::deployed::HEAL_LIMIT;
use tandem_e2e::cluster::{Stage, wait_until};

/// Megabytes of a volume while its data is written.
const MEGABYTES: u32 = 96;
const WANTED_PERCENT: u64 = 70;
const ACCEPTED_PERCENT: RangeInclusive<u64> = 67..=73;

/// The space of a volume in bytes, as its server sees it.
#[derive(Debug)]
struct Space {
    used: u64,
    total: u64,
}

impl Space {
    fn of(stage: &Stage, pod: &str) -> Result<Self> {
        let path = format!("/proc/{}/root/data", stage.process(pod)?);
        let found = rustix::fs::statvfs(path.as_str())?;
        let total = found.f_blocks * found.f_frsize;
        let used = total - found.f_bfree * found.f_frsize;
        Ok(Self { used, total })
    }

    fn percent(&self) -> u64 {
        self.used * 100 / self.total
    }
}

/// Returns the settings that scale the log down to such a volume.
pub(crate) fn config() -> Value {
    json!({"binlog-file-size": "1mb", "expire-logs-nums": "2"})
}

/// Moves these pods to small volumes, which restarts their containers.
pub(crate) fn shrink(stage: &Stage, pods: &[String]) -> Result<()> {
    for pod in pods {
        stage.shrink_volume(pod, MEGABYTES)?;
    }
    check_small(stage, pods)
}

/// Checks that these pods run on small volumes, and prints how full they are.
pub(crate) fn check_small(stage: &Stage, pods: &[String]) -> Result<()> {
    for pod in pods {
        let space = wait_until("a server on a small volume", HEAL_LIMIT, || {
            let space = Space::of(stage, pod)?;
            ensure!(
                space.total <= u64::from(MEGABYTES) << 20,
                "{pod} has {space:?}"
            );
            Ok(space)
        })?;
        stage.says(format_args!("{pod} is {} % full", space.percent()));
    }
    Ok(())
}

/// Resizes the volumes so that what their servers have written fills about 70 % of each.
pub(crate) fn tighten(stage: &Stage, pods: &[String]) -> Result<()> {
    for pod in pods {
        wait_until("a volume that is about 70 % full", HEAL_LIMIT, || {
            let wanted = Space::of(stage, pod)?.used * 100 / WANTED_PERCENT;
            stage.grow_volume(pod, u32::try_from(wanted.div_ceil(1 << 20))?)?;
            let space = Space::of(stage, pod)?;
            let percent = space.percent();
            ensure!(ACCEPTED_PERCENT.contains(&percent), "{pod} has {space:?}");
            stage.says(format_args!("{pod} is {percent} % full: {space:?}"));
            Ok(())
        })?;
    }
    Ok(())
}
