//! The history of one round, as lines of JSON for `e2e/porcupine`.

use std::path::Path;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Instant, SystemTime};

use anyhow::{Context, Result, bail};
use serde::Serialize;
use tandem_proto::value::Value;

use super::workload::Request;

/// Codes of the errors which promise that the command was not run.
const REFUSALS: [&str; 7] = [
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "MOVED",
    "NOREPLICAS",
    "READONLY",
    "TRYAGAIN",
];

/// What a client knows about the effect of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Outcome {
    /// It took effect between its call and its return.
    Acknowledged,
    /// It never takes effect.
    Refused,
    /// It may take effect at any time after its call.
    Unknown,
}

impl Outcome {
    /// Returns `None` for an error that no fault explains.
    fn of(reply: &Value) -> Option<Self> {
        let Value::Error(text) = reply else {
            return Some(Self::Acknowledged);
        };
        match text.split(' ').next()? {
            "UNCERTAIN" => Some(Self::Unknown),
            code => REFUSALS.contains(&code).then_some(Self::Refused),
        }
    }
}

/// Formats a reply as the model expects it.
pub(super) fn reply_text(reply: &Value) -> String {
    match reply {
        Value::Null => "nil".into(),
        Value::Integer(number) => number.to_string(),
        Value::Simple(text) | Value::Error(text) => text.clone(),
        Value::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Value::Array(values) => values.iter().map(reply_text).collect::<Vec<_>>().join(" "),
        other => format!("{other:?}"),
    }
}

/// A request that has been sent. Times are microseconds since the history began.
#[derive(Debug, Serialize)]
pub(super) struct Call {
    pub(super) client: usize,
    #[serde(flatten)]
    pub(super) request: Request,
    #[serde(rename = "call")]
    pub(super) at_us: u64,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Entry {
    Operation {
        #[serde(flatten)]
        call: Call,
        #[serde(rename = "return")]
        returned_us: u64,
        outcome: Outcome,
        reply: String,
    },
    Event {
        event: String,
        #[serde(rename = "call")]
        at_us: u64,
    },
}

/// The operations of all clients, and the faults between them.
#[derive(Debug)]
pub(super) struct History {
    begun: Instant,
    entries: Mutex<Vec<Entry>>,
    /// The first error reply that no fault explains.
    unexpected: OnceLock<String>,
}

impl Default for History {
    /// Begins a history. Its first event relates its times to those in logs.
    fn default() -> Self {
        let history = Self {
            begun: Instant::now(),
            entries: Mutex::default(),
            unexpected: OnceLock::new(),
        };
        let unix = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        history.note(format!("Unix time {:.3}", unix.as_secs_f64()));
        history
    }
}

impl History {
    /// Returns the outcome of a reply, and remembers an error that no fault explains.
    pub(super) fn outcome_of(&self, reply: &Value) -> Outcome {
        Outcome::of(reply).unwrap_or_else(|| {
            self.unexpected.get_or_init(|| reply_text(reply));
            Outcome::Unknown
        })
    }

    /// Fails if a reply was an error that no fault explains.
    pub(super) fn check_errors(&self) -> Result<()> {
        match self.unexpected.get() {
            Some(error) => bail!("a client got the unexpected error `{error}`"),
            None => Ok(()),
        }
    }

    pub(super) fn now_us(&self) -> u64 {
        self.begun.elapsed().as_micros() as u64
    }

    /// Records an operation that returns now.
    pub(super) fn record(&self, call: Call, outcome: Outcome, reply: String) {
        let returned_us = self.now_us();
        self.entries().push(Entry::Operation {
            call,
            returned_us,
            outcome,
            reply,
        });
    }

    /// Records an event, for those who read the history.
    pub(super) fn note(&self, event: impl Into<String>) {
        let (event, at_us) = (event.into(), self.now_us());
        self.entries().push(Entry::Event { event, at_us });
    }

    /// Returns the number of operations with this outcome.
    pub(super) fn count(&self, wanted: Outcome) -> usize {
        let has_it = |entry: &&Entry| matches!(entry, Entry::Operation { outcome, .. } if *outcome == wanted);
        self.entries().iter().filter(has_it).count()
    }

    pub(super) fn write(&self, path: &Path) -> Result<()> {
        let mut lines = Vec::new();
        for entry in self.entries().iter() {
            serde_json::to_writer(&mut lines, entry)?;
            lines.push(b'\n');
        }
        std::fs::write(path, lines).with_context(|| format!("failed to write `{}`", path.display()))
    }

    fn entries(&self) -> std::sync::MutexGuard<'_, Vec<Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_errors_count_as_not_run() {
        let of = |text: &str| Outcome::of(&Value::Error(text.into()));
        assert_eq!(of("NOREPLICAS no majority"), Some(Outcome::Refused));
        assert_eq!(of("UNCERTAIN no majority"), Some(Outcome::Unknown));
        assert_eq!(of("ERR value is not an integer"), None);
        assert_eq!(Outcome::of(&Value::Null), Some(Outcome::Acknowledged));
    }
}
