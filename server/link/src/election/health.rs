//! Decides whether this instance can serve as a leader, or finish its candidacy.

use super::facts::{Facts, Office};
use super::notice::Activity;
use super::peers::Peers;
use crate::Rule;
use crate::session::hearing::{Ailment, Stage};
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::Term;

/// Election timeouts for which a leader waits for voters that answer calls, but neither vote nor catch up. A candidate
/// has as long to store its own promise.
const SLOW_FACTOR: u64 = 5;
/// Time without a new record after which a candidate no longer keeps the others from standing.
const COLLECT_MS_MAX: u64 = 30_000;
/// Time for which a large write may hold up the beacons or the votes.
const BUSY_MS_MAX: u64 = 30_000;
/// Length of uncommitted log from which it counts as a large write.
const LARGE_WRITE_BYTES: u64 = 1 << 20;

/// Returns the silence after which a leader reports that it is isolated. Its voters wait for the rest of the timeout.
pub(super) fn isolation_ms(patience_ms: u64) -> u64 {
    patience_ms - patience_ms / 4
}

#[derive(Debug, Default)]
pub(super) struct Health {
    /// When this process last resumed from a stall. The time before says nothing about its workers, disk or voters.
    resumed_ms: u64,
    /// When a majority was last voting or catching up.
    supported_ms: u64,
    /// Since when a majority has exchanged notices with this leader.
    reachable_ms: Option<u64>,
    /// The promise and the number of records of a candidate.
    progress: Option<(Term, u64)>,
    progressed_ms: u64,
}

impl Health {
    pub(super) fn resume(&mut self, facts: &Facts) {
        self.resumed_ms = facts.now.uptime_ms;
    }

    /// Returns the ailment of this instance. `patience_ms` is the election timeout with its grace period.
    pub(super) fn examine(
        &mut self,
        facts: &Facts,
        peers: &Peers,
        is_standing: bool,
        patience_ms: u64,
    ) -> Option<Ailment> {
        let vitals = facts.vitals;
        let running_ms = facts.now.since(self.resumed_ms);
        let is_stuck = self.is_stuck(facts, is_standing, patience_ms);
        let office = facts.office.as_ref();
        let is_isolated = office.is_some_and(|it| self.is_isolated(facts, it, peers, patience_ms));
        let disk_timeout_ms = facts.timing().disk_timeout_ms.max(patience_ms);
        let is_disk_hung =
            vitals.unsynced_ms >= disk_timeout_ms && running_ms >= facts.timeout_ms();

        if facts.omits(Rule::Fitness) {
            None
        } else if vitals.is_disk_failed || is_disk_hung || is_stuck {
            Some(Ailment::Disk)
        } else if vitals.stalled_ms.min(running_ms) >= patience_ms {
            Some(Ailment::Workers)
        } else {
            is_isolated.then_some(Ailment::Isolated)
        }
    }

    /// Whether a candidacy has stopped making progress. All its waits have timeouts, except those for the disk.
    fn is_stuck(&mut self, facts: &Facts, is_standing: bool, patience_ms: u64) -> bool {
        let progress = is_standing.then_some((facts.promised, facts.records));
        if self.progress != progress {
            self.progress = progress;
            self.progressed_ms = facts.now.uptime_ms;
        }
        let mut limit_ms = SLOW_FACTOR * patience_ms;
        if facts.promised_to == *facts.id() && facts.promised > facts.ballot.synced {
            limit_ms = limit_ms.max(COLLECT_MS_MAX);
        }
        is_standing && facts.now.since(self.progressed_ms.max(self.resumed_ms)) >= limit_ms
    }

    /// Whether a leader has lost its majority.
    ///
    /// Voters that are catching up cannot vote, and another leader would have to wait for them too. So they count for as
    /// long as that takes. Voters that merely answer count for a limited time, in which they can open their links.
    /// That time begins again while a large write holds a database, here or on a voter. It also does while the write is
    /// on its way over open links: reading, checking and decoding it take no lock, and the beacons wait behind it.
    /// A winner accepts no link before it has stored its promotion, so that time does not count either.
    fn is_isolated(
        &mut self,
        facts: &Facts,
        office: &Office,
        peers: &Peers,
        patience_ms: u64,
    ) -> bool {
        let Some(charter) = facts.binding_charter() else {
            return false;
        };
        let now = facts.now;
        let limit_ms = isolation_ms(patience_ms);
        let stance_of =
            |id: &InstanceId| Some(&peers.get(id)?.heard_within(facts, limit_ms)?.stance);
        let is_reachable = |id: &InstanceId| {
            id == facts.id() || stance_of(id).is_some_and(|it| it.promised <= office.term)
        };
        let is_at = |id: &InstanceId, stage| {
            let activity = Activity::Following(stage);
            stance_of(id).is_some_and(|it| {
                it.promised == office.term && it.activity == activity && it.ailment.is_none()
            })
        };
        let is_voting = |id: &InstanceId| id == facts.id() || is_at(id, Stage::Voting);
        let is_linked = |id: &InstanceId| is_voting(id) || is_at(id, Stage::Filling);

        let voters = &charter.voters;
        if voters.has_majorities(is_linked) && !voters.has_majorities(is_voting) {
            self.supported_ms = now.uptime_ms;
        }
        let supported_ms = self
            .supported_ms
            .max(office.majority_ms)
            .max(self.resumed_ms);
        if !voters.has_majorities(is_reachable) {
            self.reachable_ms = None;
            return now.since(supported_ms) >= limit_ms;
        }
        let mut heard = peers
            .all()
            .filter_map(|it| it.heard_within(facts, limit_ms));
        let is_sending =
            office.uncommitted_bytes >= LARGE_WRITE_BYTES && voters.has_majorities(is_voting);
        let is_storing = !office.is_open && facts.vitals.is_promoting;
        let is_busy =
            is_sending || is_storing || !facts.busy.is_empty() || heard.any(|it| it.is_busy);
        if is_busy && now.since(supported_ms) < BUSY_MS_MAX {
            self.reachable_ms = None;
        }
        let reachable_ms = *self.reachable_ms.get_or_insert(now.uptime_ms);
        now.since(supported_ms.max(reachable_ms)) >= SLOW_FACTOR * patience_ms
    }
}
