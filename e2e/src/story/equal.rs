//! Instances that must end with the same data.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::instance::Instance;
use crate::client::wait_for;

/// Waits until all instances have the same digest and number of keys in database 0, and returns how long that took. The
/// error lists the digest and count of each instance.
pub fn wait_until_equal(instances: &[Instance], timeout: Duration) -> Result<Duration> {
    let begun = Instant::now();
    wait_for("equal digests", timeout, || {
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
