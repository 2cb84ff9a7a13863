//! The messages about the copy of one database. Its progress is the time left on a terminal, and otherwise a line every
//! few seconds.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use tandem_operator_core::view;

const LINE_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Progress {
    /// The beginning of each line. It names the database if there are several.
    prefix: String,
    /// The lines that are not repeated.
    said: BTreeSet<String>,
    phase: &'static str,
    /// Number of keys in the current or last pass.
    key_count: usize,
    /// Number of bytes that this process has copied.
    bytes: usize,
    shown_at: Instant,
    /// The current pass over all keys, and the number of keys that an earlier process had passed.
    pass: Option<(view::Progress, usize)>,
}

impl Progress {
    pub(super) fn new(database: Option<u32>) -> Self {
        Self {
            prefix: database.map_or_default(|it| format!("database {it}: ")),
            said: BTreeSet::new(),
            phase: "",
            key_count: 0,
            bytes: 0,
            shown_at: Instant::now(),
            pass: None,
        }
    }

    pub(super) fn say(&self, line: &str) {
        view::put(&format!("{}{line}\n", self.prefix));
    }

    pub(super) fn say_once(&mut self, line: String) {
        if !self.said.contains(&line) {
            self.say(&line);
            self.said.insert(line);
        }
    }

    /// Prints a message about a key once.
    pub(super) fn report(&mut self, label: &str, key: &[u8], text: &str) {
        self.say_once(format!("{label}: {}: {text}", key.escape_ascii()));
    }

    /// Begins a pass, with `done` of about `total` keys behind it.
    pub(super) fn begin_pass(&mut self, phase: &'static str, done: usize, total: u64) {
        (self.phase, self.key_count) = (phase, done);
        self.pass = Some((
            view::Progress::new(phase, total.saturating_sub(done as u64)),
            done,
        ));
    }

    /// Begins a phase that has no foreseeable end.
    pub(super) fn enter(&mut self, phase: &'static str) {
        (self.phase, self.pass) = (phase, None);
    }

    pub(super) fn set_keys(&mut self, count: usize) {
        self.key_count = count;
    }

    /// Counts bytes, and shows the progress if that is due.
    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        if let Some((pass, before)) = self.pass.as_ref().filter(|(pass, _)| pass.is_shown())
            && self.prefix.is_empty()
        {
            pass.set((self.key_count - before) as f64);
        } else if self.shown_at.elapsed() >= LINE_INTERVAL {
            self.shown_at = Instant::now();
            let mebibytes = self.bytes as f64 / f64::from(1 << 20);
            self.say(&format!(
                "{}: {} keys, {mebibytes:.1} MiB copied",
                self.phase, self.key_count
            ));
        }
    }
}
