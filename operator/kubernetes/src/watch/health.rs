//! Decides from the state of its watches whether the operator can work.
//!
//! The operator cannot work if there is no namespace in which it could carry out a failover. A smaller failure must not
//! cost it the Lease, because the other operators probably have the same problem.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kube::runtime::watcher;
use tandem_operator_core::error::chain;

/// Time for which a list may fail before the cache counts as stale, unless the API server refuses it.
const GRACE: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The purpose of a watch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// It only affects the status.
    Status,
    /// No controller starts before the first list.
    Start,
    /// Failovers depend on it.
    Failover,
    /// It shows the resources of one kind.
    Resources,
}

#[derive(Debug)]
struct State {
    need: Need,
    is_listed: bool,
    has_objects: bool,
    /// The time from which the failure counts, and its description.
    failure: Option<(Instant, String)>,
}

/// A watch: its namespace, or `None` for all, and its kind.
pub(crate) type WatchId = (Option<String>, String);

/// State of the watches.
#[derive(Debug, Default)]
pub struct Health(Mutex<BTreeMap<WatchId, State>>);

impl Health {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<WatchId, State>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a watch.
    pub(crate) fn add(&self, namespace: Option<&str>, kind: &str, need: Need) -> WatchId {
        let id = (namespace.map(str::to_string), kind.to_string());
        let state = State {
            need,
            is_listed: false,
            has_objects: false,
            failure: None,
        };
        self.lock().insert(id.clone(), state);
        id
    }

    /// Records that a watch is up to date.
    pub(crate) fn listed(&self, id: &WatchId, has_objects: bool) {
        if let Some(state) = self.lock().get_mut(id) {
            (state.is_listed, state.has_objects, state.failure) = (true, has_objects, None);
        }
    }

    /// Records an error of a watch. Only a failed list counts, because other errors lead to one if they persist.
    pub(crate) fn failed(&self, id: &WatchId, error: &watcher::Error) {
        let watcher::Error::InitialListFailed(cause) = error else {
            return;
        };
        let mut all = self.lock();
        let Some(state) = all.get_mut(id) else {
            return;
        };
        let grace = match cause {
            // A kind whose definition is not installed has no resources.
            kube::Error::Api(status) if status.code == 404 && state.need == Need::Resources => {
                (state.has_objects, state.failure) = (false, None);
                return;
            }
            kube::Error::Api(status) if status.code == 403 => Duration::ZERO,
            _ if state.is_listed => GRACE,
            _ => Duration::ZERO,
        };
        let from = Instant::now() + grace;
        let from = state.failure.take().map_or(from, |(old, _)| old.min(from));
        let cause = match cause {
            kube::Error::Api(status) => status.message.clone(),
            other => chain(other),
        };
        let text = format!("the watch of kind {} fails: {cause}", id.1);
        state.failure = Some((from, text));
    }

    /// Returns why the operator cannot work, or `None` if it can.
    pub fn problem(&self) -> Option<String> {
        let (all, now) = (self.lock(), Instant::now());
        let problem_in = |namespace: &Option<String>| {
            let states = || {
                let here = all.iter().filter(|(id, _)| id.0 == *namespace);
                here.map(|(_, state)| state)
            };
            let has_work = states().any(|state| {
                state.need == Need::Resources && state.has_objects && state.failure.is_none()
            });
            states().find_map(|state| {
                let (from, text) = state.failure.as_ref()?;
                let is_needed = match state.need {
                    Need::Status => false,
                    Need::Start => !state.is_listed,
                    Need::Failover => true,
                    Need::Resources => !has_work,
                };
                (is_needed && *from <= now).then(|| text.clone())
            })
        };
        let namespaces: BTreeSet<_> = all.keys().map(|id| &id.0).collect();
        let problems: Option<Vec<String>> = namespaces.into_iter().map(problem_in).collect();
        problems?.pop()
    }

    /// Waits until the operator cannot work, and returns the reason.
    pub async fn lost(&self) -> String {
        loop {
            if let Some(problem) = self.problem() {
                return problem;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Waits until the operator can work.
    pub async fn restored(&self) {
        while self.problem().is_some() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}
