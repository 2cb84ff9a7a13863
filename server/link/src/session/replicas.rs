//! Decides when a primary may switch to a merged state, which its replicas prepare at the same time.
//!
//! A replica that is not ready acknowledges nothing from the switch until it has done the rest. That is only slow, and
//! never unsafe.

use std::collections::BTreeMap;

use tandem_lock::Mutex;
use tandem_merge::Dot;
use tandem_proto::{InstanceId, StoredDatabase};
use tandem_store::resync::Preparation;

use crate::earlier::Version;
use crate::message::{Hello, Message, PREPARING};
use crate::quorum::Quorum;
use crate::session::view::SharedView;

/// Time for which a primary waits for replicas that no write needs.
const PATIENCE_MS: u64 = 10_000;

const PREPARATIONS: [Preparation; 3] = [Preparation::Absent, Preparation::Busy, Preparation::Ready];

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
    hello.version >= Version::MERGE_STEPS && is_in_group && hello.own.is_none()
}

#[derive(Debug, Clone, Default)]
struct Replica {
    /// A new link can begin before the former one has ended.
    links: usize,
    run: u64,
    repeats_merges: bool,
    preparations: BTreeMap<StoredDatabase, Preparation>,
}

/// The replicas that are linked to this instance.
#[derive(Debug, Default)]
pub(crate) struct Replicas(Mutex<BTreeMap<InstanceId, Replica>>);

impl Replicas {
    pub(super) fn add_link(&self, hello: &Hello) {
        let mut all = self.0.lock();
        let replica = all.entry(hello.instance_id.clone()).or_default();
        replica.links += 1;
        replica.run = hello.run;
        replica.repeats_merges = repeats_merges(hello);
        replica.preparations.clear();
    }

    pub(super) fn remove_link(&self, id: &InstanceId) {
        let mut all = self.0.lock();
        if let Some(replica) = all.get_mut(id) {
            replica.links -= 1;
        }
        all.retain(|_, replica| replica.links > 0);
    }

    /// Takes the `clock_ms` of a report.
    pub(super) fn note_report(&self, id: &InstanceId, report: u64) {
        let database = StoredDatabase((report >> u8::BITS) as u32);
        let preparation = PREPARATIONS.get(usize::from(report as u8));
        if let Some((replica, preparation)) = self.0.lock().get_mut(id).zip(preparation) {
            replica.preparations.insert(database, *preparation);
        }
    }

    /// Returns whether each replica is ready for the switch, or cannot become so. `end` is the record that completes the
    /// scan, and `view_of` returns the view of a replica in one of its runs.
    pub(super) fn settled(
        &self,
        (database, end): (StoredDatabase, Dot),
        view_of: impl Fn(&InstanceId, u64) -> SharedView,
    ) -> BTreeMap<InstanceId, bool> {
        let ids: Vec<_> = self
            .0
            .lock()
            .iter()
            .map(|(id, it)| (id.clone(), it.run))
            .collect();
        let judge = |(id, run): (InstanceId, u64)| {
            // The view is read first, because a replica sends its report before the acknowledgement.
            let has_scan = view_of(&id, run).lock().holds(end.origin, end.sequence);
            let all = self.0.lock();
            let replica = all.get(&id)?;
            let is_busy = replica.preparations.get(&database) == Some(&Preparation::Busy);
            let is_settled = !replica.repeats_merges || (has_scan && !is_busy);
            Some((id, is_settled))
        };
        ids.into_iter().filter_map(judge).collect()
    }
}

/// Whether a primary that has been ready for this long may switch. `settled` is the result of [`Replicas::settled`].
pub(super) fn may_switch(
    quorum: &Quorum,
    settled: &BTreeMap<InstanceId, bool>,
    waited_ms: u64,
) -> bool {
    let is_settled = |id: &InstanceId| id == quorum.id() || settled.get(id) == Some(&true);
    let keeps_majority = quorum.leading().is_none() || quorum.has_majority(is_settled);
    keeps_majority && (waited_ms >= PATIENCE_MS || settled.values().all(|it| *it))
}
