//! Delays the commands of clients: for `CLIENT PAUSE`, and while a failover, a swap or a step-down needs them stopped.

use std::any::Any;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tandem_lock::{Mutex, order};
use tandem_merge::Origin;

/// Commands that a pause delays. The greater value includes the smaller one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Paused {
    /// Commands that write or publish.
    Writes,
    /// Also those whose replies depend on the data.
    Data,
    /// All commands except administrative ones and those about the connection.
    All,
}

/// The pause of writes during which a cluster takes over.
#[derive(Debug)]
pub(crate) struct CutOverPause {
    /// The name that was announced for it, which begins with the client's id.
    pub(crate) name: String,
    /// The origin of this instance at its start.
    pub(crate) origin: Option<Origin>,
    /// Ends the pause when it is dropped.
    pub(crate) _guard: Box<dyn Any + Send>,
}

/// The current pauses.
#[derive(Debug, Default)]
pub struct Pause {
    reasons: Mutex<Reasons, order::Innermost>,
    /// Whether there may be a pause. Every command reads this.
    is_active: AtomicBool,
}

#[derive(Debug, Default)]
struct Reasons {
    /// `CLIENT PAUSE`, and its end.
    timed: Option<(Paused, Instant)>,
    /// The pauses that the server holds itself.
    guarded: Vec<Paused>,
}

impl Pause {
    /// Starts a `CLIENT PAUSE`. If there is one already, the later end and the greater value apply, as in Redis.
    pub fn begin(&self, paused: Paused, duration: Duration) {
        let now = Instant::now();
        let asked = (paused, now + duration);
        let mut reasons = self.reasons.lock();
        let before = reasons.timed.filter(|(_, end)| *end > now).unwrap_or(asked);
        reasons.timed = Some((asked.0.max(before.0), asked.1.max(before.1)));
        self.is_active.store(true, Ordering::Release);
    }

    /// Ends a `CLIENT PAUSE`.
    pub fn end(&self) {
        self.reasons.lock().timed = None;
    }

    /// Starts a pause that lasts until [`release`](Self::release).
    pub(super) fn hold(&self, paused: Paused) {
        self.reasons.lock().guarded.push(paused);
        self.is_active.store(true, Ordering::Release);
    }

    pub(super) fn release(&self, paused: Paused) {
        let guarded = &mut self.reasons.lock().guarded;
        if let Some(at) = guarded.iter().position(|it| *it == paused) {
            guarded.swap_remove(at);
        }
    }

    /// Returns which commands are delayed, and the remaining time of a `CLIENT PAUSE` if there is one.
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
        let (mut reasons, now) = (self.reasons.lock(), Instant::now());
        reasons.timed.take_if(|(_, end)| *end <= now);
        let timed = reasons.timed.map(|(paused, _)| paused);
        let paused = reasons.guarded.iter().copied().max().max(timed);
        self.is_active.store(paused.is_some(), Ordering::Release);
        Some((
            paused?,
            reasons.timed.map_or(Duration::MAX, |(_, end)| end - now),
        ))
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
