//! Runs stories side by side, except those that measure time or memory. Measurements go to standard error, which
//! bypasses the output capture of the test harness.

use std::io::Write as _;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, Instant, UNIX_EPOCH};

use tandem_api::condition::rfc3339;

/// Set to 1 for the full sizes of data; stories use a tenth of them otherwise.
const FULL_VARIABLE: &str = "TANDEM_FULL";

static MACHINE: RwLock<()> = RwLock::new(());

#[derive(Debug)]
#[expect(dead_code, reason = "the guards are only held")]
enum Turn {
    Shared(RwLockReadGuard<'static, ()>),
    Alone(RwLockWriteGuard<'static, ()>),
}

/// A running story, with the name of its test. A test must not begin a second one while the first runs.
#[derive(Debug)]
pub struct Story {
    name: String,
    begun: Instant,
    _turn: Turn,
}

impl Story {
    /// Begins a story beside others.
    pub fn begin() -> Self {
        if full_size() {
            return Self::exclusive();
        }
        Self::with(Turn::Shared(
            MACHINE.read().unwrap_or_else(PoisonError::into_inner),
        ))
    }

    /// Waits until the other stories of this program have ended, and keeps new ones from beginning.
    pub fn alone() -> Self {
        // Nextest gives each test its own process, so it has to be told.
        if let Ok(group) = std::env::var("NEXTEST_TEST_GROUP") {
            assert_eq!(
                group, "alone",
                "add this story to the group `alone` in .ci/nextest.toml"
            );
        }
        Self::exclusive()
    }

    fn exclusive() -> Self {
        Self::with(Turn::Alone(
            MACHINE.write().unwrap_or_else(PoisonError::into_inner),
        ))
    }

    fn with(turn: Turn) -> Self {
        Self {
            name: tandem_support::child::test_name(),
            begun: Instant::now(),
            _turn: turn,
        }
    }

    /// Prints a measurement.
    pub fn says(&self, what: impl std::fmt::Display) {
        let line = format!("story {}: {what}\n", self.name);
        std::io::stderr().write_all(line.as_bytes()).ok();
    }

    /// Returns the time since the story began.
    pub fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }
}

impl Drop for Story {
    fn drop(&mut self) {
        let end = if std::thread::panicking() {
            "broken"
        } else {
            "ended"
        };
        self.says(format_args!(
            "{end} after {:.1} s",
            self.begun.elapsed().as_secs_f64()
        ));
    }
}

/// Returns the current time in RFC 3339, for comparison with logs.
pub fn timestamp() -> String {
    rfc3339(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64)
}

/// Whether the full sizes are asked for.
pub fn full_size() -> bool {
    std::env::var_os(FULL_VARIABLE).is_some_and(|value| value == "1")
}

/// Returns `full` if full sizes are requested, and a tenth of it otherwise.
pub fn scaled(full: usize) -> usize {
    if full_size() { full } else { full / 10 }
}
