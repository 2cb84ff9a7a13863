//! The leader's count of votes and acknowledgements.

use super::steering::Steering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tandem_proto::status::quorum::{
    Charter, CharterStamp, LeaderStatus, Preferences, Seats, Term, Voters, majority_of,
};
use tandem_proto::{InstanceId, StoredDatabase};
use tandem_store::{Database, Lsn, Store};

/// Smallest number of voters. With fewer, the leader would commit on its own.
pub(super) const VOTERS_MIN: usize = 2;
/// Time after its last vote for which a voter counts as in sync.
const IN_SYNC_MS: u64 = 1_000;

/// The latest vote of a voter.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Vote {
    /// Time at which the leader sent the beacon that the vote answers.
    pub(crate) asked_ms: u64,
    /// Time at which the vote arrived; at least 1.
    pub(crate) heard_ms: u64,
}

#[derive(Debug, Default)]
struct Voter {
    vote: Vote,
    /// When it last reported that it is in the middle of a long record.
    receiving_ms: u64,
    /// LSN in the leader's log up to which it has each database.
    held: BTreeMap<StoredDatabase, Lsn>,
}

impl Voter {
    fn alive_ms(&self) -> u64 {
        self.vote.heard_ms.max(self.receiving_ms)
    }
}

/// A set of voters, prepared for counting.
#[derive(Debug)]
struct CountedSet {
    ids: BTreeSet<InstanceId>,
    majority: usize,
}

#[derive(Debug)]
pub(super) struct Tally {
    pub(super) term: Term,
    steering: Steering,
    /// A copy of [`Steering::counted_sets`].
    sets: Vec<CountedSet>,
    by_id: BTreeMap<InstanceId, Voter>,
    /// The end of each log when the sets last changed, until their majorities have reached them.
    inherited: Vec<(Arc<Database>, Lsn)>,
    /// Whether the leader's own records count only once they are synced.
    pub(super) is_durable: bool,
}

impl Tally {
    /// Returns a tally that counts nothing until it is [seated](Self::seat).
    pub(super) fn new(steering: Steering, is_durable: bool) -> Self {
        Self {
            term: steering.term(),
            steering,
            sets: Vec::new(),
            by_id: BTreeMap::new(),
            inherited: Vec::new(),
            is_durable,
        }
    }

    pub(super) fn steering(&self) -> &Steering {
        &self.steering
    }

    pub(super) fn voters(&self) -> &Voters {
        self.steering.voters()
    }

    /// Begins to count the present sets, which inherit all records so far.
    pub(super) fn seat(&mut self, store: &Store) {
        assert!(
            self.voters().current.len() >= VOTERS_MIN,
            "a leader is no majority on its own"
        );
        let prepare = |seats: &Seats| CountedSet {
            ids: seats.iter().cloned().collect(),
            majority: majority_of(seats.len()),
        };
        self.sets = self.steering.counted_sets().map(prepare).collect();
        if !self.steering.has_inherited() {
            let so_far = |database: &Arc<Database>| (Arc::clone(database), database.last_record());
            self.inherited = store.opened().map(so_far).collect();
        }
    }

    /// Makes a change that may affect the sets.
    pub(super) fn reseat(&mut self, store: &Store, change: impl FnOnce(&mut Steering)) {
        let voters = self.voters().clone();
        let stamp = CharterStamp::of(self.steering.charter());
        change(&mut self.steering);
        if voters != *self.voters() || stamp != CharterStamp::of(self.steering.charter()) {
            self.seat(store);
        }
    }

    pub(super) fn prefer(&mut self, preferences: Preferences) {
        self.steering.prefer(preferences);
    }

    pub(super) fn note_stored(&mut self, id: &InstanceId, promised: Term, stamp: CharterStamp) {
        self.steering.note_stored(id, promised, stamp);
    }

    pub(super) fn next_charter(&self, now_ms: u64) -> Option<Charter> {
        self.steering.next(|id| self.is_in_sync(id, now_ms))
    }

    fn is_in_sync(&self, id: &InstanceId, now_ms: u64) -> bool {
        let is_heard = |voter: &Voter| voter.alive_ms() >= now_ms.saturating_sub(IN_SYNC_MS);
        id == self.steering.own_id() || self.by_id.get(id).is_some_and(is_heard)
    }

    pub(super) fn voted(&mut self, id: &InstanceId, vote: Vote) {
        assert!(vote.heard_ms > 0, "time 0 stands for no vote");
        assert!(vote.asked_ms <= vote.heard_ms, "a vote follows its beacon");
        let known = &mut self.by_id.entry(id.clone()).or_default().vote;
        known.asked_ms = known.asked_ms.max(vote.asked_ms);
        known.heard_ms = known.heard_ms.max(vote.heard_ms);
        self.check_inherited();
    }

    /// Notes the progress of an instance that has voted. Returns whether the commit point has moved.
    ///
    /// Acknowledgements before the first vote do not count. The instance is not synced in this term yet, so the next
    /// candidate would not collect its records.
    pub(super) fn acknowledged(&mut self, id: &InstanceId, database: &Database, lsn: Lsn) -> bool {
        if let Some(voter) = self.by_id.get_mut(id) {
            let held = voter.held.entry(database.number).or_default();
            *held = (*held).max(lsn);
        }
        self.commit(database)
    }

    /// Notes that an instance that has voted is receiving a long record. Returns when a majority was last alive.
    pub(super) fn receiving(&mut self, id: &InstanceId, now_ms: u64) -> u64 {
        if let Some(voter) = self.by_id.get_mut(id) {
            voter.receiving_ms = now_ms;
        }
        self.reached_by_majority(u64::MAX, Voter::alive_ms)
    }

    /// Raises the commit point to what a majority has. Returns whether it has moved.
    pub(super) fn commit(&self, database: &Database) -> bool {
        database.commit_up_to(self.held_by_majority(database))
    }

    /// Returns the latest `asked_ms` and `heard_ms` that a majority has reached; `None` until a majority has voted.
    pub(super) fn majority_vote(&self) -> Option<Vote> {
        let heard_ms = self.reached_by_majority(u64::MAX, |voter| voter.vote.heard_ms);
        if heard_ms == 0 {
            return None;
        }
        let asked_ms = self.reached_by_majority(u64::MAX, |voter| voter.vote.asked_ms);
        Some(Vote { asked_ms, heard_ms })
    }

    /// Describes the leader. `stored` is the stamp of the charter that the status shows beside it.
    pub(super) fn status(
        &self,
        stored: CharterStamp,
        now_ms: u64,
        has_lost_majority: bool,
    ) -> LeaderStatus {
        let seated: BTreeSet<&InstanceId> = self.voters().current.iter().collect();
        let in_sync = seated.into_iter().filter(|id| self.is_in_sync(id, now_ms));
        LeaderStatus {
            voters: self.voters().clone(),
            in_sync: in_sync.cloned().collect(),
            has_lost_majority,
            is_settled: CharterStamp::of(self.steering.charter()) == stored
                && self.steering.is_settled()
                && self.next_charter(now_ms).is_none(),
            pending: self.steering.pending().cloned().map(Box::new),
        }
    }

    fn check_inherited(&mut self) {
        let is_held =
            |(database, lsn): &(Arc<Database>, Lsn)| self.held_by_majority(database) >= *lsn;
        if self.majority_vote().is_some() && self.inherited.iter().all(is_held) {
            self.steering.note_inherited();
            self.inherited.clear();
        }
    }

    fn held_by_majority(&self, database: &Database) -> Lsn {
        // A voter receives only what the leader has written.
        let own = if self.is_durable {
            database.log.durable()
        } else {
            Lsn::MAX
        };
        let held = |voter: &Voter| {
            voter
                .held
                .get(&database.number)
                .copied()
                .unwrap_or(Lsn::ZERO)
        };
        self.reached_by_majority(own, held)
    }

    /// Returns the largest value that a majority of every set has reached. `own` is the leader's value.
    fn reached_by_majority<T: Copy + Default + Ord>(
        &self,
        own: T,
        value: impl Fn(&Voter) -> T,
    ) -> T {
        let value_of = |id: &InstanceId| match self.by_id.get(id) {
            _ if id == self.steering.own_id() => own,
            voter => voter.map_or_else(T::default, &value),
        };
        let reached = |set: &CountedSet| {
            let mut values: Vec<T> = set.ids.iter().map(&value_of).collect();
            values.sort_unstable_by(|a, b| b.cmp(a));
            values.get(set.majority - 1).copied().unwrap_or_default()
        };
        self.sets.iter().map(reached).min().unwrap_or_default()
    }
}
