//! Decides when a primary may switch to a merged state, which its replicas prepare at the same time.
//!
//! A replica that is not ready acknowledges nothing from the switch until it has done the rest. That is only slow, and
//! never unsafe.

use std::collections::BTreeMap;

use tandem_lock::Mutex;
use tandem_merge::Dot;
use tandem_proto::{InstanceId, StoredDatabase};
use tandem_store::resync::Preparation;

use crate::message::{Hello, Message, PREPARING};
use crate::quorum::Quorum;
use crate::session::view::SharedView;

/// Time for which a primary waits for replicas that no write needs.
const PATIENCE_MS: u64 = 10_000;
/// Pauses before each new start for voters that have missed a step. The cause may last, as with a full volume.
const RESTART_PAUSES_MS: [u64; 5] = [0, 5_000, 20_000, 60_000, 300_000];
/// Number of new starts after which voters that keep missing steps get a full resync instead. Their log is too short.
const MISSES_MAX: usize = 3;

const PREPARATIONS: [Preparation; 4] = [
    Preparation::Absent,
    Preparation::Busy,
    Preparation::Ready,
    Preparation::Failed,
];

/// Appends the report of a replica.
pub(super) fn encode_report(database: StoredDatabase, preparation: Preparation, out: &mut Vec<u8>) {
    let code = PREPARATIONS.iter().position(|it| *it == preparation);
    let code = code.expect("all values are listed") as u64;
    Message::Pong {
        asked_ms: PREPARING,
        clock_ms: u64::from(database.0) << u8::BITS | code,
    }
    .encode(out);
}

/// Whether a receiver gets the steps of merges.
pub(super) fn repeats_merges(hello: &Hello) -> bool {
    let is_in_group = hello.kind != tandem_proto::status::LinkKind::Peer;
    is_in_group && hello.own.is_none()
}

/// What a switch would mean for a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readiness {
    /// It is ready, or runs a release that repeats no merge.
    Settled,
    Busy,
    /// It has not kept all steps, for example because it has restarted. It would need a full resync.
    Missed,
    /// It may be unable to take the merged state in any way.
    Failed,
}

/// The next step of a primary whose own part of a merge is complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Wait,
    Switch,
    /// After a switch, the quorum would stop until a replica has had a full resync.
    Restart,
    /// The same, but not yet.
    Postpone,
}

#[derive(Debug, Clone, Default)]
struct Replica {
    /// A new link can begin before the former one has ended.
    links: usize,
    run: u64,
    repeats_merges: bool,
    preparations: BTreeMap<StoredDatabase, Preparation>,
}

/// How often in a row the merge of a database has begun again for the replicas.
#[derive(Debug, Default)]
struct Restarts {
    count: usize,
    /// The latest ones among them, for which no voter had failed.
    misses: usize,
}

/// The replicas that are linked to this instance.
#[derive(Debug, Default)]
pub(crate) struct Replicas {
    linked: Mutex<BTreeMap<InstanceId, Replica>>,
    restarts: Mutex<BTreeMap<StoredDatabase, Restarts>>,
}

impl Replicas {
    pub(super) fn add_link(&self, hello: &Hello) {
        let mut all = self.linked.lock();
        let replica = all.entry(hello.instance_id.clone()).or_default();
        replica.links += 1;
        replica.run = hello.run;
        replica.repeats_merges = repeats_merges(hello);
        replica.preparations.clear();
    }

    pub(super) fn remove_link(&self, id: &InstanceId) {
        let mut all = self.linked.lock();
        if let Some(replica) = all.get_mut(id) {
            replica.links -= 1;
        }
        all.retain(|_, replica| replica.links > 0);
    }

    /// Takes the `clock_ms` of a report.
    pub(super) fn note_report(&self, id: &InstanceId, report: u64) {
        let database = StoredDatabase((report >> u8::BITS) as u32);
        let preparation = PREPARATIONS.get(usize::from(report as u8));
        if let Some((replica, preparation)) = self.linked.lock().get_mut(id).zip(preparation) {
            replica.preparations.insert(database, *preparation);
        }
    }

    /// Returns the readiness of each replica. `end` is the record that completes the scan, and `view_of` returns the
    /// view of a replica in one of its runs.
    pub(super) fn readiness(
        &self,
        (database, end): (StoredDatabase, Dot),
        view_of: impl Fn(&InstanceId, u64) -> SharedView,
    ) -> BTreeMap<InstanceId, Readiness> {
        let run_of = |(id, replica): (&InstanceId, &Replica)| (id.clone(), replica.run);
        let runs: Vec<_> = self.linked.lock().iter().map(run_of).collect();
        let judge = |(id, run): (InstanceId, u64)| {
            // The view is read first, because a replica sends its report before the acknowledgement.
            let has_scan = view_of(&id, run).lock().holds(end.origin, end.sequence);
            let all = self.linked.lock();
            let replica = all.get(&id)?;
            let preparation = replica.preparations.get(&database).copied();
            let readiness = match preparation.unwrap_or_default() {
                _ if !replica.repeats_merges => Readiness::Settled,
                _ if !has_scan => Readiness::Busy,
                Preparation::Busy => Readiness::Busy,
                Preparation::Ready => Readiness::Settled,
                Preparation::Absent => Readiness::Missed,
                Preparation::Failed => Readiness::Failed,
            };
            Some((id, readiness))
        };
        runs.into_iter().filter_map(judge).collect()
    }

    /// Decides for a primary that has been ready to switch a database for this long.
    pub(super) fn decide(
        &self,
        quorum: &Quorum,
        database: StoredDatabase,
        replicas: &BTreeMap<InstanceId, Readiness>,
        waited_ms: u64,
    ) -> Decision {
        let has_majority = |counted: &[Readiness]| {
            let counts = |id: &InstanceId| replicas.get(id).is_some_and(|it| counted.contains(it));
            let agrees = |id: &InstanceId| id == quorum.id() || counts(id);
            quorum.leading().is_none() || quorum.has_majority(agrees)
        };
        let is_patient =
            waited_ms < PATIENCE_MS && replicas.values().any(|it| *it == Readiness::Busy);
        let is_ready = has_majority(&[Readiness::Settled]);
        let is_stuck = !has_majority(&[Readiness::Settled, Readiness::Busy])
            && has_majority(&[Readiness::Settled, Readiness::Missed, Readiness::Failed]);
        if is_patient || !(is_ready || is_stuck) {
            return Decision::Wait;
        }
        let could_resync = has_majority(&[Readiness::Settled, Readiness::Missed]);
        let mut all = self.restarts.lock();
        let restarts = all.entry(database).or_default();
        if is_ready || (could_resync && restarts.misses >= MISSES_MAX) {
            all.remove(&database);
            return Decision::Switch;
        }
        if waited_ms < RESTART_PAUSES_MS[restarts.count.min(RESTART_PAUSES_MS.len() - 1)] {
            return Decision::Postpone;
        }
        restarts.count += 1;
        restarts.misses = if could_resync { restarts.misses + 1 } else { 0 };
        Decision::Restart
    }
}
