//! The operator's memory: its probes, its steps, and the last answer of each instance. A new operator starts
//! without it. The rules are those of `operator/core/src/observe`, in simulated time.

use crate::call::CallId;
use crate::task::Task;
use std::collections::BTreeMap;
use tandem_plan::stalls::Stalls;
use tandem_plan::{Answer, Attempt, InstanceObservation, Step, StepKey};
use tandem_proto::status::{DatabaseStatus, InstanceStatus};

/// Time within which the effect of a finished step has to show in an answer.
const EFFECT_WAIT_MS: u64 = 1_000;
/// Longest time between two attempts of a step that are counted together.
const ATTEMPT_MEMORY_MS: u64 = 10_000;

/// The operator's state for one instance.
#[derive(Debug, Default)]
pub(crate) struct Tracked {
    /// The unanswered probe, and when it was sent.
    pub(crate) probe: Option<(CallId, u64)>,
    pub(crate) next_probe_ms: u64,
    pub(crate) missed: u32,
    /// When the process or the operator started, whichever is later.
    pub(crate) since_ms: u64,
    pub(crate) answer: Option<(InstanceStatus, u64)>,
    /// The latest step, and when it ended.
    busy: Option<(StepKey, Option<u64>)>,
    unsynced_since_ms: Option<u64>,
}

impl Tracked {
    /// Notes that a new process has started.
    pub(crate) fn process_started(&mut self, now_ms: u64) {
        (self.since_ms, self.missed) = (now_ms, 0);
        (self.probe, self.unsynced_since_ms) = (None, None);
    }

    pub(crate) fn answered(&mut self, status: InstanceStatus, asked_ms: u64, now_ms: u64) {
        self.missed = 0;
        self.busy
            .take_if(|(_, done)| done.is_some_and(|done_ms| asked_ms >= done_ms));
        let synced_ms = now_ms.saturating_sub(status.last_sync_age_ms);
        let head = |one: &DatabaseStatus| (one.segment, one.offset);
        let has_moved = self.answer.as_ref().is_some_and(|(old, _)| {
            let heads = status.databases.iter().map(head);
            !old.databases.iter().map(head).eq(heads)
        });
        let before = self.unsynced_since_ms.filter(|since| *since > synced_ms);
        self.unsynced_since_ms = before.or(has_moved.then_some(now_ms));
        self.answer = Some((status, now_ms));
    }

    /// Returns the part of an observation that comes from probes and steps.
    pub(crate) fn observation(&self, now_ms: u64) -> InstanceObservation {
        let heard_ms = self.answer.as_ref().map_or(0, |(_, at_ms)| *at_ms);
        let busy = self.busy.as_ref();
        let busy = busy.filter(|(_, done)| done.is_none_or(|ms| now_ms - ms <= EFFECT_WAIT_MS));
        InstanceObservation {
            answer: self.answer.clone().map(|(status, at_ms)| Answer {
                status,
                age_ms: now_ms - at_ms,
            }),
            silent_ms: now_ms - heard_ms.max(self.since_ms),
            missed_probes: self.missed,
            unsynced_ms: self.unsynced_since_ms.map_or(0, |since| now_ms - since),
            busy: busy.map(|(key, _)| key.clone()),
            ..InstanceObservation::default()
        }
    }
}

#[derive(Debug, Default)]
struct Tried {
    at_ms: u64,
    count: u32,
    error: String,
    is_running: bool,
}

#[derive(Debug)]
pub(crate) struct Tracker {
    pub(crate) since_ms: u64,
    pub(crate) instances: Vec<Tracked>,
    pub(crate) running: Vec<Task>,
    pub(crate) stalls: Stalls,
    attempts: BTreeMap<StepKey, Tried>,
}

impl Tracker {
    pub(crate) fn new(count: usize, now_ms: u64) -> Self {
        let tracked = |_| Tracked {
            since_ms: now_ms,
            ..Tracked::default()
        };
        Self {
            since_ms: now_ms,
            instances: (0..count).map(tracked).collect(),
            running: Vec::new(),
            stalls: Stalls::default(),
            attempts: BTreeMap::new(),
        }
    }

    pub(crate) fn begin(&mut self, at: usize, step: &Step, now_ms: u64) {
        self.instances[at].busy = Some((step.key(), None));
        let tried = self.attempts.entry(step.key()).or_default();
        (tried.at_ms, tried.is_running) = (now_ms, true);
        tried.count += 1;
        tried.error.clear();
    }

    /// Notes how a step ended, and has its instance probed at once.
    pub(crate) fn finish(&mut self, at: usize, step: &Step, error: Option<String>, now_ms: u64) {
        let (key, tracked) = (step.key(), &mut self.instances[at]);
        if let Some((_, done)) = tracked.busy.as_mut().filter(|(busy, _)| *busy == key) {
            *done = Some(now_ms);
        }
        if tracked.probe.is_none() {
            tracked.next_probe_ms = now_ms;
        }
        let tried = self.attempts.entry(key).or_default();
        tried.is_running = false;
        if let Some(error) = error {
            tracked.busy = None;
            (tried.at_ms, tried.error) = (now_ms, error);
        }
    }

    /// Returns the recent attempts, and forgets the others.
    pub(crate) fn attempts(&mut self, now_ms: u64) -> BTreeMap<StepKey, Attempt> {
        let age_ms = |tried: &Tried| u64::from(!tried.is_running) * (now_ms - tried.at_ms);
        self.attempts
            .retain(|_, tried| age_ms(tried) < ATTEMPT_MEMORY_MS);
        let attempts = self.attempts.iter().map(|(key, tried)| {
            let attempt = Attempt {
                age_ms: age_ms(tried),
                failures: tried.count,
                error: tried.error.clone(),
            };
            (key.clone(), attempt)
        });
        attempts.collect()
    }
}
