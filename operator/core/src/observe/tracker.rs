//! Tracks the latest status of each instance and the running steps. Stores instants, and reports ages to the planner.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tandem_api::InstanceName;
use tandem_api::instances::Failover;
use tandem_plan::observed::{is_out_of_space, promised};
use tandem_plan::stalls::Stalls;
use tandem_plan::{Answer, Attempt, InstanceObservation, Step, StepKey, Timing};
use tandem_proto::StoredDatabase;
use tandem_proto::status::{ConflictsStatus, InstanceStatus};
use tokio::sync::Notify;

use crate::runtime::InstanceView;

/// Time in which the effect of a finished step must show in a probe. Otherwise the step is planned again.
const EFFECT_WAIT: Duration = Duration::from_secs(1);

/// Attempts of a step count as one series if they are at most this far apart.
const ATTEMPT_MEMORY: Duration = Duration::from_secs(10);

/// Time for which probes are hurried after a primary has closed its connection. It covers a usual failover.
const HURRY: Duration = Duration::from_secs(1);

/// Number of probes that an elected leader misses before its voters should have begun an election.
const HURRYING_MISSES: u32 = 3;

/// The probe results and step attempts of one resource.
#[derive(Debug)]
pub struct Tracker {
    inner: Mutex<TrackerState>,
    changed: Arc<Notify>,
    /// Whether the age of unsynced writes is meaningful. It is not with `appendfsync no`.
    syncs: AtomicBool,
    /// Whether the plan waits for nothing. If so, an unchanged answer does not trigger a reconcile.
    is_stable: AtomicBool,
}

#[derive(Debug)]
struct TrackerState {
    /// Origin of the times in `stalls`.
    created: Instant,
    timing: Timing,
    stalls: Stalls,
    instances: BTreeMap<InstanceName, Box<Tracked>>,
    attempts: BTreeMap<StepKey, AttemptSeries>,
}

#[derive(Debug)]
struct Tracked {
    start_id: u64,
    started_at: Instant,
    answer: Option<(InstanceStatus, Instant)>,
    missed: u32,
    probe_error: Option<String>,
    /// Whether the current process has answered as a release before the previous one.
    is_too_old: bool,
    /// Whether the last two answers showed the same log heads.
    is_idle: bool,
    busy: Option<Busy>,
    unsynced_since: Option<Instant>,
    full_since: Option<Instant>,
    probe_now: Arc<Notify>,
    hurried_at: Option<Instant>,
}

#[derive(Debug)]
struct Busy {
    key: StepKey,
    done: Option<Instant>,
}

#[derive(Debug)]
struct AttemptSeries {
    at: Instant,
    count: u32,
    error: String,
    /// Whether the latest attempt is still running.
    is_running: bool,
}

impl AttemptSeries {
    fn is_recent(&self, now: Instant) -> bool {
        self.is_running || now.duration_since(self.at) < ATTEMPT_MEMORY
    }
}

impl Tracked {
    fn new(start_id: u64) -> Self {
        Self {
            start_id,
            started_at: Instant::now(),
            answer: None,
            missed: 0,
            probe_error: None,
            is_too_old: false,
            is_idle: false,
            busy: None,
            unsynced_since: None,
            full_since: None,
            probe_now: Arc::new(Notify::new()),
            hurried_at: None,
        }
    }

    fn last_status(&self) -> Option<&InstanceStatus> {
        self.answer.as_ref().map(|(status, _)| status)
    }

    fn is_hurried(&self) -> bool {
        self.hurried_at.is_some_and(|at| at.elapsed() < HURRY)
    }

    fn hurry(&mut self) {
        if !self.is_hurried() {
            self.probe_now.notify_one();
        }
        self.hurried_at = Some(Instant::now());
    }

    fn observe_start(&mut self, start_id: u64) {
        if self.start_id != start_id {
            self.start_id = start_id;
            self.started_at = Instant::now();
            self.missed = 0;
            self.probe_error = None;
            self.is_too_old = false;
            self.unsynced_since = None;
        }
    }
}

impl Tracker {
    /// Creates a tracker that notifies `changed` of new observations.
    pub fn new(changed: Arc<Notify>) -> Self {
        Self {
            inner: Mutex::new(TrackerState {
                created: Instant::now(),
                timing: Timing::from(&Failover::default()),
                stalls: Stalls::default(),
                instances: BTreeMap::new(),
                attempts: BTreeMap::new(),
            }),
            changed,
            syncs: AtomicBool::new(true),
            is_stable: AtomicBool::new(false),
        }
    }

    /// Sets whether the last plan waited for nothing. If so, an answer that changes only positions and ages does not
    /// trigger a reconcile.
    pub fn set_stable(&self, is_stable: bool) {
        self.is_stable.store(is_stable, Ordering::Relaxed);
    }

    /// Sets whether the instances sync their logs.
    pub fn set_syncs(&self, syncs: bool) {
        self.syncs.store(syncs, Ordering::Relaxed);
    }

    /// Sets the intervals by which stalls are recognized.
    pub fn set_timing(&self, timing: Timing) {
        self.inner.lock().timing = timing;
    }

    /// Records that the operator is running, and calls `act` with the current time.
    fn with_stalls<T>(&self, act: impl FnOnce(&mut Stalls, u64, &Timing) -> T) -> T {
        let inner = &mut *self.inner.lock();
        let now_ms = inner.created.elapsed().as_millis() as u64;
        inner.stalls.operator_ran(now_ms, &inner.timing);
        act(&mut inner.stalls, now_ms, &inner.timing)
    }

    /// Records that a probe is due. A gap between two calls is a stall of the operator.
    pub fn tick(&self) {
        self.with_stalls(|_, _, _| ());
    }

    /// Records that an instance refuses connections or has no process.
    pub fn refused(&self, name: &InstanceName) {
        self.with_stalls(|stalls, _, _| stalls.refused(name));
    }

    /// Records that the connection to an instance has ended. If it is a primary that has answered until now, this
    /// hurries the probes of its group and of all instances that are linked to it.
    pub fn disconnected(&self, name: &InstanceName) {
        let mut inner = self.inner.lock();
        let answering = inner.instances.get(name).filter(|it| it.missed == 0);
        let status = answering.and_then(|tracked| tracked.last_status());
        let Some(primary) = status.filter(|status| status.role.is_primary()) else {
            return;
        };
        let id = primary.instance_id.clone();
        let is_linked =
            |status: &InstanceStatus| status.links.iter().any(|it| it.instance_id == id);
        for (other, tracked) in &mut inner.instances {
            if other.group() == name.group() || tracked.last_status().is_some_and(is_linked) {
                tracked.hurry();
            }
        }
    }

    /// Hurries the probes of a group that may hold an election, so that its Services follow the winner at once.
    fn hurry_group(&self, name: &InstanceName) {
        for (other, tracked) in &mut self.inner.lock().instances {
            if other.group() == name.group() {
                tracked.hurry();
            }
        }
    }

    /// Whether an instance should be probed in quick succession.
    pub fn is_hurried(&self, name: &InstanceName) -> bool {
        self.with(name, |tracked| tracked.is_hurried())
    }

    /// Whether answers are outdated only because the operator was stalled.
    pub fn is_catching_up(&self) -> bool {
        self.with_stalls(|stalls, now_ms, timing| stalls.is_catching_up(now_ms, timing))
    }

    fn with<T>(&self, name: &InstanceName, act: impl FnOnce(&mut Tracked) -> T) -> T {
        let mut inner = self.inner.lock();
        let tracked = inner
            .instances
            .entry(name.clone())
            .or_insert_with(|| Box::new(Tracked::new(0)));
        act(tracked)
    }

    /// Returns the trigger for an immediate probe of an instance.
    pub fn probe_trigger(&self, name: &InstanceName) -> Arc<Notify> {
        self.with(name, |tracked| Arc::clone(&tracked.probe_now))
    }

    /// Records the answer of the process `start_id` to a probe that was sent at `asked`.
    pub fn answered(
        &self,
        name: &InstanceName,
        start_id: u64,
        asked: Instant,
        status: InstanceStatus,
    ) {
        self.with_stalls(|stalls, now_ms, timing| stalls.answered(name, start_id, now_ms, timing));
        let hang_ms = self.inner.lock().timing.hang_ms;
        let shows_election = |old: &InstanceStatus| announces_election(old, &status, hang_ms);
        if self.with(name, |it| it.last_status().is_some_and(shows_election)) {
            self.hurry_group(name);
        }
        let syncs = self.syncs.load(Ordering::Relaxed);
        let is_stable = self.is_stable.load(Ordering::Relaxed);
        let has_changed = self.with(name, |tracked| {
            let is_same = is_stable
                && tracked.start_id == start_id
                && tracked.missed == 0
                && tracked.busy.is_none()
                && tracked
                    .answer
                    .as_ref()
                    .is_some_and(|(old, _)| without_positions(old) == without_positions(&status));
            tracked.observe_start(start_id);
            tracked.missed = 0;
            tracked.probe_error = None;
            tracked.is_too_old = false;
            tracked.is_idle =
                (tracked.last_status()).is_none_or(|old| heads(old) == heads(&status));
            if tracked
                .busy
                .as_ref()
                .is_some_and(|busy| busy.done.is_some_and(|at| asked >= at))
            {
                tracked.busy = None;
            }
            if syncs {
                tracked.unsynced_since = unsynced_since(tracked, &status);
            }
            let last = tracked.last_status();
            if last.is_some_and(|it| it.instance_id != status.instance_id) {
                tracked.full_since = None;
            }
            let full_since = tracked.full_since.unwrap_or(asked);
            tracked.full_since = is_out_of_space(&status).then_some(full_since);
            tracked.answer = Some((status, Instant::now()));
            !is_same
        });
        if has_changed {
            self.changed.notify_one();
        }
    }

    /// Records an unanswered probe.
    pub fn missed(&self, name: &InstanceName, start_id: u64) {
        let may_be_replaced = self.with(name, |tracked| {
            tracked.observe_start(start_id);
            tracked.missed = tracked.missed.saturating_add(1);
            let is_elected = |it: &InstanceStatus| it.leader().is_some() && it.charter().is_some();
            tracked.missed <= HURRYING_MISSES && tracked.last_status().is_some_and(is_elected)
        });
        if may_be_replaced {
            self.hurry_group(name);
        }
        self.changed.notify_one();
    }

    /// Records a probe that has ended with an error.
    pub fn failed(&self, name: &InstanceName, start_id: u64, error: String, is_too_old: bool) {
        self.with(name, |tracked| {
            tracked.observe_start(start_id);
            tracked.probe_error = Some(error);
            tracked.is_too_old |= is_too_old;
        });
        self.missed(name, start_id);
    }

    /// Records the start of a step.
    pub fn begin(&self, step: &Step) {
        let key = step.key();
        let mut inner = self.inner.lock();
        if let Some(tracked) = inner.instances.get_mut(step.instance()) {
            tracked.busy = Some(Busy {
                key: key.clone(),
                done: None,
            });
        }
        let now = Instant::now();
        inner.attempts.retain(|_, series| series.is_recent(now));
        let series = inner.attempts.entry(key).or_insert(AttemptSeries {
            at: now,
            count: 0,
            error: String::new(),
            is_running: true,
        });
        series.is_running = true;
        series.at = now;
        series.count += 1;
        // The status shows why an instance cannot be created, also during a retry.
        if !matches!(step, Step::Start { .. }) {
            series.error.clear();
        }
    }

    /// Records the outcome of a step, and triggers a probe of its instance.
    pub fn finish(&self, step: &Step, error: Option<String>) {
        let key = step.key();
        let mut inner = self.inner.lock();
        if let Some(tracked) = inner.instances.get_mut(step.instance()) {
            if let Some(busy) = tracked.busy.as_mut().filter(|busy| busy.key == key) {
                busy.done = Some(Instant::now());
            }
            if error.is_some() {
                tracked.busy = None;
            }
            tracked.probe_now.notify_one();
        }
        if let Some(series) = inner.attempts.get_mut(&key) {
            series.is_running = false;
            if error.is_some() {
                series.at = Instant::now();
            }
            series.error = error.unwrap_or_default();
        }
        drop(inner);
        self.changed.notify_one();
    }

    /// Returns the observation of one instance.
    pub fn observation(&self, name: &InstanceName, seen: &InstanceView) -> InstanceObservation {
        let now = Instant::now();
        let allowance =
            self.with_stalls(|stalls, now_ms, timing| stalls.allowance(name, now_ms, timing));
        let millis = |at: Instant| now.saturating_duration_since(at).as_millis() as u64;
        self.with(name, |tracked| {
            tracked.observe_start(seen.start_id);
            let is_over = |busy: &Busy| {
                busy.done
                    .is_some_and(|at| now.duration_since(at) > EFFECT_WAIT)
            };
            if tracked.busy.as_ref().is_some_and(is_over) {
                tracked.busy = None;
            }
            let heard_at = tracked.answer.as_ref().map(|(_, at)| *at);
            let since = heard_at.map_or(tracked.started_at, |at| at.max(tracked.started_at));
            InstanceObservation {
                process: seen.process.clone(),
                address: seen.address.clone(),
                answer: tracked.answer.as_ref().map(|(status, at)| Answer {
                    status: status.clone(),
                    age_ms: millis(*at),
                }),
                silent_ms: millis(since),
                missed_probes: tracked.missed,
                probe_error: tracked.probe_error.clone(),
                is_too_old: tracked.is_too_old,
                is_idle: tracked.is_idle,
                allowance,
                unsynced_ms: tracked.unsynced_since.map_or(0, millis),
                full_ms: tracked.full_since.map_or(0, millis),
                predates_operator: seen.predates_operator,
                busy: tracked.busy.as_ref().map(|busy| busy.key.clone()),
                placement: seen.placement.clone(),
                settings: seen.settings.clone(),
            }
        })
    }

    /// Returns the recent attempts. A running step has age zero, because the instance that it starts may not exist
    /// yet and cannot be marked busy.
    pub fn attempts(&self) -> BTreeMap<StepKey, Attempt> {
        let now = Instant::now();
        let mut inner = self.inner.lock();
        inner.attempts.retain(|_, series| series.is_recent(now));
        inner
            .attempts
            .iter()
            .map(|(key, series)| {
                let age_ms = if series.is_running {
                    0
                } else {
                    now.duration_since(series.at).as_millis() as u64
                };
                let attempt = Attempt {
                    age_ms,
                    failures: series.count,
                    error: series.error.clone(),
                };
                (key.clone(), attempt)
            })
            .collect()
    }
}

/// Whether a voter has promised another term between two answers, or has begun to miss its leader.
fn announces_election(old: &InstanceStatus, new: &InstanceStatus, hang_ms: u64) -> bool {
    let misses_leader = |status: &InstanceStatus| {
        let quorum = status.quorum.as_ref();
        quorum.is_some_and(|it| it.unheard_ms >= hang_ms / 2)
    };
    new.charter().is_some()
        && (promised(new) != promised(old) || (misses_leader(new) && !misses_leader(old)))
}

/// Returns the status without positions, lags and ages, which differ in every answer. An idle link receives a ping once
/// a second, so the next periodic reconcile is soon enough for the age of its last contact.
fn without_positions(status: &InstanceStatus) -> InstanceStatus {
    let mut status = status.clone();
    (status.now_ms, status.uptime_ms, status.clock_skew_ms) = (0, 0, 0);
    (
        status.last_sync_age_ms,
        status.memory_bytes,
        status.disk_bytes,
    ) = (0, 0, 0);
    status.clients_gone_ms = status.clients_gone_ms.min(1);
    status.drained_ms = status.drained_ms.min(1);
    status.databases.clear();
    status.level = None;
    status.conflicts = ConflictsStatus::default();
    (status.sites.groups, status.sites.held_writes) = Default::default();
    if let Some(quorum) = &mut status.quorum {
        quorum.unheard_ms = 0;
    }
    for link in &mut status.links {
        (link.lag_records, link.lag_ms) = (0, 0);
        link.last_contact_ms = link.last_contact_ms.map(|_| 0);
        if link.transfer.is_some() {
            link.transfer = None;
            link.reason.clear();
        }
    }
    for receiver in &mut status.receivers {
        (receiver.lag_bytes, receiver.lag_records) = (0, 0);
        (receiver.last_ack_ms, receiver.last_durable_ms) = (0, 0);
        receiver.echoes = 0;
    }
    let clusters = status.cluster.iter_mut();
    for one in clusters.flat_map(|cluster| &mut cluster.duplications) {
        (one.pending, one.incoming, one.lag_ms, one.log_bytes) = (0, 0, 0, 0);
        (one.confirmed, one.traffic) = Default::default();
        (one.transfer, one.incoming_lag_ms) = (None, None);
    }
    for reservation in &mut status.reservations {
        reservation.log_bytes = 0;
        reservation.away_ms = reservation.away_ms.map(|_| 0);
    }
    status
}

/// Returns since when writes have been waiting for an fsync: the first observed move of a log head after the last
/// completed fsync. The observation is up to one probe interval late, so the age is a lower bound.
fn unsynced_since(tracked: &Tracked, status: &InstanceStatus) -> Option<Instant> {
    let now = Instant::now();
    let synced_at = now.checked_sub(Duration::from_millis(status.last_sync_age_ms));
    let before = tracked
        .unsynced_since
        .filter(|since| synced_at.is_none_or(|synced_at| *since > synced_at));
    let (old, _) = tracked.answer.as_ref()?;
    let has_moved = old.instance_id == status.instance_id && heads(old) != heads(status);
    before.or_else(|| has_moved.then_some(now))
}

/// Returns the number, segment and offset of the head of each log.
fn heads(status: &InstanceStatus) -> Vec<(StoredDatabase, u64, u64)> {
    let all = status.databases.iter();
    all.map(|it| (it.database, it.segment, it.offset)).collect()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use serde_json::json;

    use super::*;

    fn status(offset: u64, contact_ms: u64, state: &str) -> InstanceStatus {
        let value = json!({
            "format": 1, "instance_id": "a", "cluster_id": "c", "server_id": 1, "epoch": 1,
            "incarnation": null, "role": "replica", "writable": false, "not_writable_reason": null,
            "eligible": true, "not_eligible_reason": null, "priority": 100, "now_ms": offset,
            "uptime_ms": offset, "pid": 7, "receivers": [], "members": [1],
            "databases": [{"database": 0, "version_vector": [], "segment": 0, "offset": offset, "keys": 1}],
            "links": [{
                "kind": "replica", "host": "h", "port": 1, "server_id": 1, "instance_id": "b",
                "state": state, "reason": "", "last_contact_ms": contact_ms, "lag_records": offset,
                "full_resyncs": 0, "partial_resyncs": 0,
            }],
            "last_sync_age_ms": offset, "poisoned": false, "clock_skew_ms": 0,
            "clients_gone_ms": offset,
            "drained_ms": offset,
            "sites": {},
            "level": {"level": 3, "awaited": "shard 1", "remaining_ms": offset},
        });
        serde_json::from_value(value).unwrap()
    }

    /// Whether a second answer triggers a reconcile while the resource is stable.
    fn wakes(second: InstanceStatus) -> bool {
        let changed = Arc::new(Notify::new());
        let tracker = Tracker::new(Arc::clone(&changed));
        let name = InstanceName::parse("dm-a-0").unwrap();
        let asked = Instant::now();
        tracker.answered(&name, 1, asked, status(1, 10, "streaming"));
        assert!(
            changed.notified().now_or_never().is_some(),
            "the first answer"
        );
        tracker.set_stable(true);
        tracker.answered(&name, 1, asked, second);
        changed.notified().now_or_never().is_some()
    }

    #[test]
    fn a_stable_resource_reconciles_only_on_material_changes() {
        assert!(!wakes(status(2, 200, "streaming")));
        // An idle link receives a ping once a second, so the age of its last contact varies constantly.
        assert!(!wakes(status(2, 990, "streaming")));
        assert!(wakes(status(1, 10, "connecting")), "another state");
    }

    #[test]
    fn only_a_primary_that_has_just_disconnected_hurries_its_witnesses() {
        let tracker = Tracker::new(Arc::new(Notify::new()));
        let names =
            ["dm-a-0", "dm-a-1", "dm-b-0", "dm-b-1"].map(|it| InstanceName::parse(it).unwrap());
        for (at, source) in [2, 0, 0, 2].into_iter().enumerate() {
            let mut status = status(1, 10, "streaming");
            status.instance_id = names[at].as_str().into();
            status.links[0].instance_id = names[source].as_str().into();
            if at % 2 == 0 {
                status.role = tandem_proto::status::Role::DoubleMaster;
            }
            tracker.answered(&names[at], 1, Instant::now(), status);
        }
        let hurried = || names.each_ref().map(|name| tracker.is_hurried(name));
        tracker.disconnected(&names[1]);
        tracker.missed(&names[2], 1);
        tracker.disconnected(&names[2]);
        assert_eq!(hurried(), [false; 4]);
        tracker.disconnected(&names[0]);
        assert_eq!(hurried(), [true, true, true, false]);
    }

    /// A pod that is being created is not an instance yet, so it cannot be marked busy.
    #[test]
    fn a_slow_step_is_not_planned_again_while_it_runs() {
        let tracker = Tracker::new(Arc::new(Notify::new()));
        let instance = InstanceName::parse("dm-a-0").unwrap();
        let step = Step::Start { instance };
        tracker.begin(&step);
        let long_ago = Instant::now().checked_sub(2 * ATTEMPT_MEMORY).unwrap();
        let mut inner = tracker.inner.lock();
        inner.attempts.get_mut(&step.key()).unwrap().at = long_ago;
        drop(inner);
        assert_eq!(tracker.attempts()[&step.key()].age_ms, 0);
        tracker.finish(&step, None);
        assert!(tracker.attempts().is_empty());
    }
}
