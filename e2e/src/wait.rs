//! Waiting for a condition that is costly to check, such as one of a cluster.

use std::time::{Duration, Instant};

use anyhow::Result;

/// The polling interval is a tenth of the time that has passed, within these bounds.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(100);
const LOOK_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// Polls `look` until it succeeds, and returns its value. After `limit`, fails with `what` and the last error as the
/// cause.
pub fn wait_until<T>(
    what: &str,
    limit: Duration,
    mut look: impl FnMut() -> Result<T>,
) -> Result<T> {
    let start = Instant::now();
    let deadline = start + limit;
    loop {
        match look() {
            Ok(value) => return Ok(value),
            Err(last) if Instant::now() >= deadline => {
                return Err(last.context(format!("after {} s still not: {what}", limit.as_secs())));
            }
            Err(_) => {
                let interval = start.elapsed() / 10;
                std::thread::sleep(interval.clamp(LOOK_INTERVAL_MIN, LOOK_INTERVAL_MAX));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::{anyhow, ensure};

    #[test]
    fn a_timeout_reports_the_last_error() {
        let mut looks = 0;
        let error = wait_until("three moons", Duration::from_millis(150), || {
            looks += 1;
            Err::<(), _>(anyhow!("{looks} looks"))
        })
        .expect_err("there are none");
        assert!(looks >= 2, "{looks}");
        assert_eq!(
            format!("{error:#}"),
            format!("after 0 s still not: three moons: {looks} looks")
        );
    }

    #[test]
    fn the_wait_ends_when_the_condition_holds() {
        let mut looks = 0;
        let value = wait_until("the second look", Duration::from_secs(5), || {
            looks += 1;
            ensure!(looks == 2, "too early");
            Ok(looks)
        });
        assert_eq!(value.expect("it comes"), 2);
    }
}
