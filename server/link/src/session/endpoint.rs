//! State that all links of a process share: the views of other instances, the reservations, and the
//! limit of concurrent full resyncs.

use crate::quorum::Quorum;
use crate::run::RUN_STEP;
use crate::session::chain::Chain;
use crate::session::hearing::Hearing;
use crate::session::paused::PausedResyncs;
use crate::session::replicas::Replicas;
use crate::session::reservation_table::ReservationTable;
use crate::session::view::{SharedView, View};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use tandem_lock::Mutex;
use tandem_proto::{InstanceId, StoredDatabase};
use tandem_store::hold::HoldPoint;
use tandem_store::resync::RepeatedMerges;

/// One process as an endpoint of all its links, in both directions.
#[derive(Debug)]
pub struct Endpoint {
    run: AtomicU64,
    /// Reservations of log for receivers.
    pub reservations: ReservationTable,
    /// Limit of full resyncs that are served at the same time.
    pub full_resyncs: Permits,
    /// Limits the full resync of an arriving partition to one voter at a time. The resync delays that voter's other
    /// databases, so the remaining voters have to form the majority.
    pub(crate) voter_turn: Permits,
    /// Full resyncs of this instance that wait for their next connection.
    pub paused: PausedResyncs,
    /// The merges of its primary that this instance repeats.
    pub merges: Arc<RepeatedMerges>,
    /// The replicas that repeat the merges of this instance.
    pub(crate) replicas: Replicas,
    /// Number of resyncs served since the process started.
    pub served: Served,
    /// State of quorum mode.
    pub quorum: Arc<Quorum>,
    /// The signs of life of the leader, for elections.
    pub hearing: Arc<Hearing>,
    /// The instances that this one follows, and those that follow it.
    pub chain: Chain,
    views: Mutex<Views>,
}

/// Views by instance id, run and database. An entry lives as long as a link uses it.
type Views = BTreeMap<(InstanceId, u64, StoredDatabase), Weak<Mutex<View>>>;

/// Number of resyncs served since the process started. Each database counts.
#[derive(Debug, Default)]
pub struct Served {
    /// Full resyncs started.
    pub full: AtomicU64,
    /// Partial resyncs started.
    pub partial: AtomicU64,
    /// Partial resyncs refused because log that the receiver needs was purged.
    pub lost_places: AtomicU64,
}

impl Endpoint {
    /// Creates the endpoint of a process that has just started.
    pub fn new(run: u64, reservations: ReservationTable, full_resyncs_max: usize) -> Self {
        Self {
            run: AtomicU64::new(run),
            reservations,
            full_resyncs: Permits::new(full_resyncs_max),
            voter_turn: Permits::new(1),
            paused: PausedResyncs::default(),
            merges: Arc::default(),
            replicas: Replicas::default(),
            served: Served::default(),
            quorum: Arc::default(),
            hearing: Arc::default(),
            chain: Chain::default(),
            views: Mutex::default(),
        }
    }

    /// Connects the links to the quorum state of their instance.
    #[must_use]
    pub fn with_quorum(self, quorum: Arc<Quorum>) -> Self {
        Self { quorum, ..self }
    }

    /// Returns the id of the current run. Within a run, the data of this instance only grows.
    pub fn run(&self) -> u64 {
        self.run.load(Ordering::Acquire)
    }

    /// Begins another run, because data was discarded. Messages in flight refer to the previous run.
    pub fn begin_run(&self) {
        // No id repeats within a process, and the first one is random.
        self.run.fetch_add(RUN_STEP, Ordering::AcqRel);
    }

    /// Returns the view of a database of another instance in one of that instance's runs.
    pub fn view(&self, instance_id: &InstanceId, run: u64, database: StoredDatabase) -> SharedView {
        let mut views = self.views.lock();
        let key = (instance_id.clone(), run, database);
        if let Some(view) = views.get(&key).and_then(Weak::upgrade) {
            return view;
        }
        views.retain(|_, view| view.strong_count() > 0);
        let view = SharedView::default();
        views.insert(key, Arc::downgrade(&view));
        view
    }
}

/// Increments a counter.
pub(crate) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

/// A semaphore with a fixed number of permits.
#[derive(Debug, Clone)]
pub struct Permits {
    free: Arc<AtomicUsize>,
    /// Taking a permit is one step at this point.
    pub hold_point: HoldPoint,
}

/// A permit of [`Permits`], released when dropped.
#[derive(Debug)]
pub struct Permit(Arc<AtomicUsize>);

impl Permits {
    /// Creates `count` permits, but at least one.
    pub fn new(count: usize) -> Self {
        Self {
            free: Arc::new(AtomicUsize::new(count.max(1))),
            hold_point: HoldPoint::default(),
        }
    }

    /// Whether a permit is free.
    pub fn is_free(&self) -> bool {
        self.free.load(Ordering::Acquire) > 0 && self.hold_point.is_open()
    }

    /// Takes a permit if one is free.
    pub fn take(&self) -> Option<Permit> {
        let take = |free: usize| free.checked_sub(1);
        self.free
            .try_update(Ordering::AcqRel, Ordering::Acquire, take)
            .ok()?;
        let permit = Permit(Arc::clone(&self.free));
        self.hold_point.begin()?;
        Some(permit)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_of_one_run_share_a_view_and_those_of_the_next_run_have_another() {
        let endpoint = Endpoint::new(1, ReservationTable::default(), 1);
        let view = endpoint.view(&"a".into(), 7, StoredDatabase(0));
        view.lock().raise_index(tandem_merge::OriginIndex(0), 5);
        assert!(Arc::ptr_eq(
            &view,
            &endpoint.view(&"a".into(), 7, StoredDatabase(0))
        ));
        let next = endpoint.view(&"a".into(), 8, StoredDatabase(0));
        assert_eq!(next.lock().high(tandem_merge::OriginIndex(0)), 0);
        drop((view, next));
        endpoint.view(&"b".into(), 1, StoredDatabase(0));
        assert_eq!(endpoint.views.lock().len(), 1, "no link uses the others");
    }

    #[test]
    fn dropping_a_permit_releases_it() {
        let permits = Permits::new(2);
        let (first, second) = (permits.take(), permits.take());
        assert!(first.is_some() && second.is_some());
        assert!(!permits.is_free() && permits.take().is_none());
        drop(first);
        assert!(permits.is_free() && permits.take().is_some());
    }
}
