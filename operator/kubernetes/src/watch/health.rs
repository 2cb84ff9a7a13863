//! Decides from the state of its watches whether the operator can work.
//!
//! The operator cannot work if there is no namespace in which it could carry out a failover. A smaller failure must not
//! cost it the Lease, because the other operators probably have the same problem.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use kube::runtime::watcher;
use tandem_operator_core::error::chain;
use tokio::sync::watch;
use tokio::time::timeout_at;

/// Time for which a list may fail before the cache counts as stale, unless the API server refuses it.
const GRACE: Duration = Duration::from_secs(10);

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

#[derive(Debug, Clone, PartialEq, Eq)]
struct State {
    need: Need,
    is_listed: bool,
    has_objects: bool,
    /// The time from which the failure counts, and its description.
    failure: Option<(Instant, String)>,
}

/// A watch: its namespace, or `None` for all, and its kind.
pub(crate) type WatchId = (Option<String>, String);

type States = BTreeMap<WatchId, State>;

/// State of the watches.
#[derive(Debug, Default)]
pub struct Health(watch::Sender<States>);

impl Health {
    /// Registers a watch.
    pub(crate) fn add(&self, namespace: Option<&str>, kind: &str, need: Need) -> WatchId {
        let id = (namespace.map(str::to_string), kind.to_string());
        let state = State {
            need,
            is_listed: false,
            has_objects: false,
            failure: None,
        };
        self.0
            .send_modify(|all| drop(all.insert(id.clone(), state)));
        id
    }

    /// Changes the state of a watch, and wakes the waiters if it now differs.
    fn update(&self, id: &WatchId, change: impl FnOnce(&mut State)) {
        self.0.send_if_modified(|all| {
            all.get_mut(id).is_some_and(|state| {
                let before = state.clone();
                change(state);
                *state != before
            })
        });
    }

    /// Records that a watch is up to date.
    pub(crate) fn listed(&self, id: &WatchId, has_objects: bool) {
        self.update(id, |state| {
            (state.is_listed, state.has_objects, state.failure) = (true, has_objects, None);
        });
    }

    /// Records an error of a watch. Only a failed list counts, because other errors lead to one if they persist.
    pub(crate) fn failed(&self, id: &WatchId, error: &watcher::Error) {
        let watcher::Error::InitialListFailed(cause) = error else {
            return;
        };
        self.update(id, |state| {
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
        });
    }

    /// Returns why the operator cannot work, or `None` if it can.
    pub fn problem(&self) -> Option<String> {
        problem(&self.0.borrow(), Instant::now())
    }

    /// Waits until the operator cannot work, and returns the reason.
    pub async fn lost(&self) -> String {
        let mut states = self.0.subscribe();
        loop {
            let now = Instant::now();
            let grace_ends = {
                let all = states.borrow_and_update();
                if let Some(problem) = problem(&all, now) {
                    return problem;
                }
                let failures = all.values().filter_map(|state| state.failure.as_ref());
                failures
                    .map(|(from, _)| *from)
                    .filter(|from| *from > now)
                    .min()
            };
            // `self` is the sender, so the channel stays open.
            let _ = match grace_ends {
                Some(at) => timeout_at(at.into(), states.changed()).await.ok(),
                None => Some(states.changed().await),
            };
        }
    }

    /// Waits until the operator can work. Unlike a failure, a recovery never results from the passing of time.
    pub async fn restored(&self) {
        let mut states = self.0.subscribe();
        drop(
            states
                .wait_for(|all| problem(all, Instant::now()).is_none())
                .await,
        );
    }
}

/// Returns a failure if every namespace has one that prevents failovers.
fn problem(all: &States, now: Instant) -> Option<String> {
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

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;
    use kube::core::Status;

    use super::*;

    #[tokio::test]
    async fn waiters_wake_when_the_grace_period_ends_and_when_the_watch_recovers() {
        let health = Health::default();
        let id = health.add(None, "Pod", Need::Failover);
        health.listed(&id, true);
        let mut lost = pin!(health.lost());
        assert_eq!(lost.as_mut().now_or_never(), None);

        let status = Status::failure("overloaded", "InternalError");
        let error = watcher::Error::InitialListFailed(kube::Error::Api(status.into()));
        health.failed(&id, &error);
        assert_eq!(
            lost.as_mut().now_or_never(),
            None,
            "within the grace period"
        );
        let soon = Instant::now() + Duration::from_millis(20);
        health.update(&id, |state| state.failure.as_mut().unwrap().0 = soon);
        let problem = timeout_at((soon + GRACE / 2).into(), lost).await.unwrap();
        assert_eq!(problem, "the watch of kind Pod fails: overloaded");

        let mut restored = pin!(health.restored());
        assert_eq!(restored.as_mut().now_or_never(), None);
        health.listed(&id, true);
        assert_eq!(restored.now_or_never(), Some(()));
    }
}
