//! The progress of a long command, in one line of the terminal. Other output erases it.

use std::cell::Cell;
use std::io::{IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Time before the first line, so that short commands show none.
const DELAY: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_millis(250);
const ERASE_LINE: &str = "\r\x1b[K";

static IS_DRAWN: AtomicBool = AtomicBool::new(false);

/// One phase of a command. It shows nothing unless standard error is a terminal.
#[derive(Debug)]
pub struct Progress {
    label: &'static str,
    /// Amount of all work, in any unit; 0 if it is unknown.
    total: f64,
    done: Cell<f64>,
    begun: Instant,
    /// Time of the next line; `None` without a terminal.
    due: Cell<Option<Instant>>,
}

impl Progress {
    pub fn new(label: &'static str, total: u64) -> Self {
        let begun = Instant::now();
        Self {
            label,
            total: total as f64,
            done: Cell::new(0.0),
            begun,
            due: Cell::new(std::io::stderr().is_terminal().then(|| begun + DELAY)),
        }
    }

    /// Whether it shows anything.
    pub fn is_shown(&self) -> bool {
        self.due.get().is_some()
    }

    /// Counts one unit of work.
    pub fn step(&self) {
        self.set(self.done.get() + 1.0);
    }

    /// Sets the amount of work that is done.
    pub fn set(&self, done: f64) {
        self.done.set(done);
        let now = Instant::now();
        if self.due.get().is_some_and(|due| due <= now) {
            self.due.set(Some(now + INTERVAL));
            IS_DRAWN.store(true, Ordering::Relaxed);
            drop(write!(
                std::io::stderr(),
                "{ERASE_LINE}{}",
                self.line(now - self.begun)
            ));
        }
    }

    fn line(&self, elapsed: Duration) -> String {
        let (label, done) = (self.label, self.done.get());
        if done <= 0.0 || done > self.total {
            return format!("{label}: {done:.0} so far");
        }
        let left = (elapsed.as_secs_f64() * (self.total - done) / done).ceil() as u64;
        let percent = (100.0 * done / self.total) as u64;
        format!(
            "{label}: {percent} %, {}:{:02}:{:02} left",
            left / 3600,
            left / 60 % 60,
            left % 60
        )
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        erase();
    }
}

pub(super) fn erase() {
    if IS_DRAWN.swap(false, Ordering::Relaxed) {
        drop(std::io::stderr().write_all(ERASE_LINE.as_bytes()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_pace_so_far() {
        let progress = Progress::new("copying", 400);
        for (done, line) in [
            (100.0, "copying: 25 %, 1:00:03 left"),
            (401.0, "copying: 401 so far"),
        ] {
            progress.done.set(done);
            assert_eq!(progress.line(Duration::from_secs(1201)), line);
        }
    }
}
