//! Watches the `Duplication` objects and writes their status. The controller of each source plans
//! for them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use kube::api::ObjectMeta;
use kube::runtime::watcher::Event;
use kube::{Api, Resource as _, ResourceExt as _};
use tandem_api::Duplication;
use tandem_api::duplication::{Dial, DuplicationSpec, DuplicationStatus, Remote, Source};
use tandem_operator_core::error::chain;
use tandem_operator_core::system::clock::unix_ms;
use tandem_operator_core::view::Announcer;
use tandem_plan::duplication::Report;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::announce;
use super::dispatch::Shared;
use super::metrics::Metrics;
use super::publish::{HEARTBEAT, patch, without_numbers};
use crate::cache::store::Key;
use crate::watch::decoded::Decoded;
use crate::watch::duplications::WatchedDuplication;
use crate::watch::stream;
use crate::watch::world::{Scope, World};

/// A controller reports every second. Without a report for this long, the source has none.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(15);
/// Minimum interval between writes that only update counters.
const COUNTERS_INTERVAL: Duration = Duration::from_secs(10);
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Watches the objects in `scope`. Never returns.
pub async fn watch_duplications(shared: Shared, scope: Scope) {
    let streams = scope.streams().into_iter();
    join_all(streams.map(|namespace| follow(&shared, namespace))).await;
}

async fn follow(shared: &Shared, only: Option<String>) {
    let (world, all) = (&shared.world, &shared.world.duplications);
    let mut events = stream::watch::<Duplication>(world.api(only.as_deref()), None);
    let identity =
        |object: &Decoded<Duplication>| (object.namespace().unwrap_or_default(), object.name_any());
    let put = |decoded: Decoded<Duplication>| {
        let namespace = identity(&decoded).0;
        let mut object = decoded
            .object
            .unwrap_or_else(|rest| placeholder(rest.metadata));
        (object.metadata.managed_fields, object.metadata.annotations) = (None, None);
        let source = Key::new(namespace, object.spec.source.gateway_resource());
        all.put(object, decoded.problem, |object| start(shared, object));
        world.reconcile_now(&source);
    };
    let mut listed = BTreeSet::new();
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init) => listed.clear(),
            Ok(Event::InitApply(object)) => {
                listed.insert(identity(&object));
                put(object);
            }
            Ok(Event::InitDone) => {
                all.retain(|namespace, name| {
                    only.as_ref().is_some_and(|only| only != namespace)
                        || listed.contains(&(namespace.into(), name.into()))
                });
                all.set_listed(only.clone());
            }
            Ok(Event::Apply(object)) => put(object),
            Ok(Event::Delete(object)) => {
                let gone = identity(&object);
                all.retain(|namespace, name| namespace != gone.0 || name != gone.1);
            }
            Err(_) => {}
        }
    }
}

/// Returns a substitute for an object of which only the metadata can be decoded. Its source is unknown.
fn placeholder(metadata: ObjectMeta) -> Duplication {
    let source = Source {
        kind: String::new(),
        name: String::new(),
    };
    let remote = Remote {
        name: String::new(),
        secret_name: String::new(),
        dial: Dial::default(),
    };
    Duplication {
        metadata,
        spec: DuplicationSpec::new(source, remote),
        status: None,
    }
}

fn start(shared: &Shared, object: Duplication) -> WatchedDuplication {
    let mut tasks = JoinSet::new();
    let (announcer, events) = Announcer::channel();
    tasks.spawn(announce::publish(
        shared.recorder.clone(),
        object.object_ref(&()),
        events,
    ));
    let written = object.status.clone().unwrap_or_default();
    let (latest, reports) = watch::channel(object);
    tasks.spawn(write_status(
        Arc::clone(&shared.world),
        Arc::clone(&shared.metrics),
        reports,
        written,
    ));
    WatchedDuplication {
        latest,
        announcer,
        problem: None,
        tasks,
    }
}

async fn write_status(
    world: Arc<World>,
    metrics: Arc<Metrics>,
    mut reports: watch::Receiver<Duplication>,
    mut written: DuplicationStatus,
) {
    let namespace = reports.borrow().namespace().unwrap_or_default();
    let name = reports.borrow().name_any();
    let api: Api<Decoded<Duplication>> = world.api(Some(&namespace));
    let (mut written_at, mut state) = (Instant::now(), metrics.duplication(&namespace, &name));
    loop {
        match timeout(SOURCE_TIMEOUT, reports.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return,
            Err(_) => {
                let report = without_source(&reports.borrow());
                world.duplications.report(&namespace, report);
            }
        }
        let status = reports
            .borrow_and_update()
            .status
            .clone()
            .unwrap_or_default();
        if let Some(ready) = status.condition("Ready") {
            state.set(&ready.reason);
        }
        if !is_due(&status, &written, written_at.elapsed()) {
            continue;
        }
        match Box::pin(patch(&api, &name, &status)).await {
            Ok(_) => (written, written_at) = (status, Instant::now()),
            Err(error) => {
                tracing::warn!(duplication = name, error = %chain(&error), "failed to write the status, retrying");
                sleep(RETRY_DELAY).await;
            }
        }
        sleep(WRITE_INTERVAL).await;
    }
}

fn without_source(object: &Duplication) -> Report {
    let source = &object.spec.source;
    let message = format!(
        "{} {} does not exist in this namespace or cannot be managed; check `kubectl get tandem`",
        source.kind, source.name
    );
    Report::new(object, Some(("NoSource", message)), unix_ms())
}

/// Whether a status has to replace the one that was written `age` ago.
fn is_due(status: &DuplicationStatus, written: &DuplicationStatus, age: Duration) -> bool {
    if age >= HEARTBEAT {
        status != written
    } else if age >= COUNTERS_INTERVAL {
        without_time(status) != without_time(written)
    } else {
        without_counters(status) != without_counters(written)
    }
}

fn without_time(status: &DuplicationStatus) -> DuplicationStatus {
    DuplicationStatus {
        observed_at: String::new(),
        ..status.clone()
    }
}

fn without_counters(status: &DuplicationStatus) -> DuplicationStatus {
    let mut status = without_time(status);
    status.lag_seconds = 0;
    for condition in &mut status.conditions {
        condition.message = without_numbers(&condition.message);
    }
    for database in &mut status.databases {
        (database.pending, database.lag_seconds) = (0, 0);
        database.confirmed = database.confirmed.map(|_| 0);
    }
    status
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_an_unchanged_status_is_written_once_a_minute() {
        let written = DuplicationStatus::default();
        let mut status = DuplicationStatus {
            observed_at: "later".into(),
            ..written.clone()
        };
        let due = |status: &DuplicationStatus| {
            [1, 10, 60].map(|age| is_due(status, &written, Duration::from_secs(age)))
        };
        assert_eq!(due(&status), [false, false, true]);
        status.lag_seconds = 1;
        assert_eq!(due(&status), [false, true, true]);
    }
}
