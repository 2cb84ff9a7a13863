//! Tracks failed writes: the backoff of each object, and the problems that the status reports.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use tandem_plan::{Obstacle, ObstacleKind};
use tandem_proto::Backoff;

use crate::error::{Error, sentence};

/// The part of an object that a write changes. Parts are retried independently.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// All fields that the operator manages.
    Whole,
    /// Labels, annotations and owner.
    Metadata,
    /// The selector of a Service.
    Selector,
    /// Size of a volume.
    Size,
    /// Failover reports.
    Reports,
}

/// The target of a write.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    pub kind: &'static str,
    pub name: String,
    pub part: Part,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

impl Target {
    pub(crate) fn new(kind: &'static str, name: impl Into<String>, part: Part) -> Self {
        let name = name.into();
        Self { kind, name, part }
    }

    /// Returns the longest backoff. It is short for selectors and labels, because clients and drains wait for them.
    fn backoff_max(&self) -> Duration {
        match self.part {
            Part::Metadata | Part::Selector => Duration::from_secs(1),
            Part::Whole | Part::Size | Part::Reports => Duration::from_secs(15),
        }
    }
}

/// Backoff after the first failure. It doubles with each further one.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// Consecutive successful writes without backoff. More than this means that another controller keeps reverting them.
const WITHOUT_BACKOFF: u32 = 30;
/// Writes of a target count as consecutive if they are at most this far apart.
const MEMORY: Duration = Duration::from_mins(1);
/// Consecutive failures after which the status reports them.
const REPORT_AFTER: u32 = 6;

/// The latest writes of one resource.
#[derive(Debug, Default)]
pub struct Failures {
    latest: BTreeMap<Target, WriteHistory>,
}

#[derive(Debug)]
struct WriteHistory {
    at: Instant,
    /// Consecutive writes.
    count: u32,
    /// Consecutive failures at the end of those writes.
    failures: u32,
    error: Option<Obstacle>,
}

impl Failures {
    /// Records the outcome of a write.
    pub fn note(&mut self, target: Target, outcome: Result<(), &Error>, now: Instant) {
        self.latest.retain(|_, latest| now - latest.at < MEMORY);
        let error = outcome.err().map(|error| obstacle(&target, error));
        let latest = self.latest.entry(target).or_insert(WriteHistory {
            at: now,
            count: 0,
            failures: 0,
            error: None,
        });
        latest.at = now;
        latest.count = latest.count.saturating_add(1);
        latest.failures = error
            .as_ref()
            .map_or(0, |_| latest.failures.saturating_add(1));
        latest.error = error;
    }

    /// Returns the end of the backoff for a target, if any.
    pub fn backoff_until(&self, target: &Target, now: Instant) -> Option<Instant> {
        let latest = self.latest.get(target)?;
        let pause = match latest.failures {
            0 => BACKOFF_MIN * latest.count.saturating_sub(WITHOUT_BACKOFF),
            failures => Backoff::new(BACKOFF_MIN, target.backoff_max()).after(failures - 1),
        };
        let until = latest.at + pause.min(target.backoff_max());
        (until > now).then_some(until)
    }

    /// Returns the persistent failures.
    pub fn obstacles(&self, now: Instant) -> Vec<Obstacle> {
        let lasts = |latest: &&WriteHistory| {
            let kind = latest.error.as_ref().map(|error| error.kind);
            now - latest.at < MEMORY
                && (latest.failures >= REPORT_AFTER || kind != Some(ObstacleKind::WriteFailed))
        };
        let errors = self.latest.values().filter(lasts);
        let mut obstacles: Vec<Obstacle> =
            errors.filter_map(|latest| latest.error.clone()).collect();
        // Several parts of an object, or all volumes of a class, can fail with the same message.
        obstacles.sort_by(|a, b| (a.kind, &a.message).cmp(&(b.kind, &b.message)));
        obstacles.dedup_by(|a, b| {
            a.kind == b.kind && (a.kind == ObstacleKind::VolumeNotResized || a.message == b.message)
        });
        obstacles
    }
}

fn obstacle(target: &Target, error: &Error) -> Obstacle {
    let is_rw = target.kind == "Service" && target.name.ends_with("-rw");
    let (kind, message) = match (error, target.part) {
        (Error::NameTaken { .. }, _) => {
            let remedy = "Delete or rename it, or give this resource another name.";
            let message = format!("{error}, and is left alone. {remedy}");
            (ObstacleKind::NameTaken, message)
        }
        (_, Part::Size) => {
            let message = format!(
                "{} cannot be expanded: {} Set spec.storage.size back and remove maxSize, or use a \
                 storage class that allows expansion.",
                target.name,
                sentence(error)
            );
            (ObstacleKind::VolumeNotResized, message)
        }
        _ => {
            let message = format!("{target} could not be updated: {}", sentence(error));
            (ObstacleKind::WriteFailed, message)
        }
    };
    Obstacle {
        kind,
        message,
        cuts_off: is_rw && (kind == ObstacleKind::NameTaken || target.part == Part::Selector),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(name: &str) -> Error {
        Error::NameTaken {
            kind: "Service".into(),
            name: name.into(),
            whose: "belongs to Deployment web".into(),
        }
    }

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn the_backoff_doubles_with_each_failure_up_to_a_limit() {
        let begun = Instant::now();
        let selector = Target::new("Service", "dm-rw", Part::Selector);
        let whole = Target::new("Service", "dm-rw", Part::Whole);
        let mut failures = Failures::default();
        let failed = Err(&Error::NotStored);
        assert_eq!(failures.backoff_until(&selector, begun), None);
        for _ in 0..3 {
            failures.note(selector.clone(), failed, begun);
        }
        assert_eq!(
            failures.backoff_until(&selector, begun),
            Some(begun + ms(400))
        );
        assert_eq!(failures.backoff_until(&selector, begun + ms(400)), None);
        assert_eq!(
            failures.backoff_until(&whole, begun),
            None,
            "parts are independent"
        );
        for _ in 0..40 {
            failures.note(selector.clone(), failed, begun);
            failures.note(whole.clone(), failed, begun);
        }
        assert_eq!(
            failures.backoff_until(&selector, begun),
            Some(begun + ms(1000))
        );
        assert_eq!(
            failures.backoff_until(&whole, begun),
            Some(begun + ms(15_000))
        );
        failures.note(selector.clone(), Ok(()), begun);
        failures.note(selector.clone(), failed, begun + ms(1));
        let next = failures.backoff_until(&selector, begun + ms(1));
        assert_eq!(next, Some(begun + ms(101)), "after a success");
    }

    #[test]
    fn an_object_that_is_reverted_repeatedly_is_written_more_slowly() {
        let begun = Instant::now();
        let budget = Target::new("PodDisruptionBudget", "dm-primary", Part::Whole);
        let mut failures = Failures::default();
        for _ in 0..WITHOUT_BACKOFF {
            failures.note(budget.clone(), Ok(()), begun);
            assert_eq!(failures.backoff_until(&budget, begun), None);
        }
        for _ in 0..5 {
            failures.note(budget.clone(), Ok(()), begun);
        }
        assert_eq!(
            failures.backoff_until(&budget, begun),
            Some(begun + ms(500))
        );
        failures.note(budget.clone(), Ok(()), begun + MEMORY);
        assert_eq!(
            failures.backoff_until(&budget, begun + MEMORY),
            None,
            "a quiet minute"
        );
    }

    #[test]
    fn a_name_conflict_is_reported_at_once_and_other_failures_if_they_persist() {
        let now = Instant::now();
        let mut failures = Failures::default();
        let service = Target::new("Service", "dm-a", Part::Whole);
        failures.note(service.clone(), Err(&taken("dm-a")), now);
        let budget = Target::new("PodDisruptionBudget", "dm-primary", Part::Whole);
        failures.note(budget.clone(), Err(&Error::NotStored), now);
        let reported = failures.obstacles(now);
        let [one] = reported.as_slice() else {
            panic!("{reported:?}");
        };
        assert_eq!((one.kind, one.cuts_off), (ObstacleKind::NameTaken, false));
        assert!(
            one.message
                .starts_with("Service `dm-a` belongs to Deployment web, and is left alone.")
        );
        for _ in 1..REPORT_AFTER {
            failures.note(budget.clone(), Err(&Error::NotStored), now);
        }
        assert_eq!(failures.obstacles(now).len(), 2);
        failures.note(budget, Ok(()), now);
        failures.note(service, Ok(()), now);
        assert_eq!(failures.obstacles(now), []);
    }

    #[test]
    fn a_name_conflict_of_the_rw_service_cuts_off_clients() {
        let now = Instant::now();
        let mut failures = Failures::default();
        let service = Target::new("Service", "dm-rw", Part::Whole);
        failures.note(service, Err(&taken("dm-rw")), now);
        assert!(failures.obstacles(now)[0].cuts_off);
    }
}
