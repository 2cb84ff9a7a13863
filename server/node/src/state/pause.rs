//! `CLIENT PAUSE`: delays commands of clients.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Commands that a pause delays. The greater value includes the smaller one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Paused {
    /// Commands that write or publish.
    Writes,
    /// All commands except administrative ones and those about the connection.
    All,
}

/// The current pause.
#[derive(Debug, Default)]
pub struct Pause {
    /// Delayed commands and end of the pause.
    present: Mutex<Option<(Paused, Instant)>>,
    /// Whether there may be a pause. Every command reads this.
    is_active: AtomicBool,
}

impl Pause {
    /// Starts a pause. If there is one already, the later end and the greater value apply, as in
    /// Redis.
    pub fn begin(&self, paused: Paused, duration: Duration) {
        let now = Instant::now();
        let asked = (paused, now + duration);
        let mut present = self.present.lock();
        let before = present.filter(|(_, end)| *end > now).unwrap_or(asked);
        *present = Some((asked.0.max(before.0), asked.1.max(before.1)));
        self.is_active.store(true, Ordering::Release);
    }

    /// Ends the pause.
    pub fn end(&self) {
        *self.present.lock() = None;
        self.is_active.store(false, Ordering::Release);
    }

    /// Returns which commands are delayed, and the remaining time.
    #[inline]
    pub fn present(&self) -> Option<(Paused, Duration)> {
        if self.is_active.load(Ordering::Acquire) {
            self.read_slow()
        } else {
            None
        }
    }

    #[cold]
    fn read_slow(&self) -> Option<(Paused, Duration)> {
        let mut present = self.present.lock();
        let left = present.map(|(paused, end)| (paused, end.duration_since(Instant::now())));
        let left = left.filter(|(_, left)| !left.is_zero());
        if left.is_none() {
            *present = None;
            self.is_active.store(false, Ordering::Release);
        }
        left
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_pause_only_extends_the_first() {
        let pause = Pause::default();
        assert_eq!(pause.present(), None);
        pause.begin(Paused::All, Duration::from_secs(50));
        pause.begin(Paused::Writes, Duration::from_secs(100));
        let (paused, left) = pause.present().expect("a pause");
        assert_eq!(paused, Paused::All);
        assert!(left > Duration::from_secs(50), "{left:?}");
        pause.end();
        assert_eq!(pause.present(), None);
        pause.begin(Paused::All, Duration::ZERO);
        assert_eq!(pause.present(), None);
    }
}
