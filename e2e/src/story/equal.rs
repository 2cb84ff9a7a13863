//! Instances that must end with the same data.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use tandem_support::settled::Settling;

use super::instance::{Instance, statuses};
use super::ledger::Ledger;
use crate::client::wait_for;

/// Waits until the instances have [settled](Settling), with the same digest and number of keys in database 0. Returns
/// how long that took.
pub fn wait_until_equal(instances: &[Instance], timeout: Duration) -> Result<Duration> {
    let begun = Instant::now();
    let mut settling = Settling::default();
    wait_for("equal digests", timeout, || {
        settling.check(&statuses(instances)?)?;
        let mut seen = Vec::new();
        for instance in instances {
            seen.push((instance.to_string(), instance.keys()?, instance.digest(0)?));
        }
        let is_equal = seen
            .windows(2)
            .all(|pair| (pair[0].1, &pair[0].2) == (pair[1].1, &pair[1].2));
        if is_equal {
            return Ok(Some(()));
        }
        // Poll slowly, because a digest reads all data.
        std::thread::sleep(Duration::from_millis(50));
        bail!("address, keys, digest: {seen:?}")
    })?;
    Ok(begun.elapsed())
}

/// Waits until all instances are equal. Checks that each has every acknowledged write, and has sent no record back to
/// its origin. Returns a summary.
pub fn check_nothing_is_lost(
    ledger: &Ledger,
    instances: &[Instance],
    timeout: Duration,
) -> Result<String> {
    let took = wait_until_equal(instances, timeout)?;
    let checked = ledger.check_all(instances)?;
    for instance in instances {
        ensure!(
            instance.echoes()? == 0,
            "{instance} has sent records back to their origin"
        );
    }
    Ok(format!(
        "{} writes acknowledged, {} unanswered; {} values and {} counters on each of {} instances, equal after {} ms",
        ledger.acknowledged(),
        ledger.unanswered(),
        checked.values,
        checked.counters,
        instances.len(),
        took.as_millis()
    ))
}
