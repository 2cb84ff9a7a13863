//! The leader's count of votes and acknowledgements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{LeaderStatus, Term, Voters, majority_of};
use tandem_store::{Database, Lsn, Store};

/// Smallest number of voters. With fewer, the leader would commit on its own.
pub(super) const VOTERS_MIN: usize = 2;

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
    held: BTreeMap<u32, Lsn>,
}

impl Voter {
    fn alive_ms(&self) -> u64 {
        self.vote.heard_ms.max(self.receiving_ms)
    }
}

#[derive(Debug)]
pub(super) struct Tally {
    pub(super) term: Term,
    own_id: InstanceId,
    voters: Voters,
    /// The ids in `voters.current`, each once.
    seated: BTreeSet<InstanceId>,
    by_id: BTreeMap<InstanceId, Voter>,
    /// The end of each log when `set_voters` ran. `voters.earlier` is kept until a current majority has reached them.
    inherited: Vec<(Arc<Database>, Lsn)>,
    /// Whether the leader's own records count only once they are synced.
    pub(super) is_durable: bool,
}

impl Tally {
    pub(super) fn new(term: Term, own_id: InstanceId, is_durable: bool) -> Self {
        Self {
            term,
            own_id,
            voters: Voters::default(),
            seated: BTreeSet::new(),
            by_id: BTreeMap::new(),
            inherited: Vec::new(),
            is_durable,
        }
    }

    pub(super) fn voters(&self) -> &Voters {
        &self.voters
    }

    pub(super) fn set_voters(&mut self, voters: Voters, store: &Store) {
        assert!(
            voters.current.len() >= VOTERS_MIN,
            "a leader is no majority on its own"
        );
        assert!(
            voters.version >= self.voters.version,
            "replaced voters do not return"
        );
        self.seated = voters.current.iter().cloned().collect();
        self.voters = voters;
        let so_far = |database: &Arc<Database>| (Arc::clone(database), database.last_record());
        self.inherited = store.opened().map(so_far).collect();
    }

    pub(super) fn is_seated(&self, id: &InstanceId) -> bool {
        self.seated.contains(id)
    }

    pub(super) fn voted(&mut self, id: &InstanceId, vote: Vote) {
        assert!(vote.heard_ms > 0, "time 0 stands for no vote");
        assert!(vote.asked_ms <= vote.heard_ms, "a vote follows its beacon");
        let known = &mut self.by_id.entry(id.clone()).or_default().vote;
        known.asked_ms = known.asked_ms.max(vote.asked_ms);
        known.heard_ms = known.heard_ms.max(vote.heard_ms);
        self.release_earlier_voters();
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

    /// Describes the leader. A voter is in sync if it was heard at `since_ms` or later.
    pub(super) fn status(&self, since_ms: u64, has_lost_majority: bool) -> LeaderStatus {
        let is_heard = |voter: &Voter| voter.alive_ms() >= since_ms;
        let is_in_sync =
            |id: &&InstanceId| **id == self.own_id || self.by_id.get(*id).is_some_and(is_heard);
        LeaderStatus {
            voters: self.voters.clone(),
            in_sync: self.seated.iter().filter(is_in_sync).cloned().collect(),
            has_lost_majority,
        }
    }

    /// Whether the leader forms a majority with the voters whose ids satisfy a condition.
    pub(super) fn has_majority(&self, agrees: impl Fn(&InstanceId) -> bool) -> bool {
        let agreeing = self
            .seated
            .iter()
            .filter(|id| **id == self.own_id || agrees(id));
        agreeing.count() >= majority_of(self.voters.current.len())
    }

    /// Forgets the earlier voters once a majority of the current ones has every record from before the change.
    ///
    /// Until then, a committed record may exist only on earlier voters, and a promotion has to seal those too.
    fn release_earlier_voters(&mut self) {
        let is_held =
            |(database, lsn): &(Arc<Database>, Lsn)| self.held_by_majority(database) >= *lsn;
        if self.majority_vote().is_some() && self.inherited.iter().all(is_held) {
            self.voters.earlier.clear();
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

    /// Returns the largest value that a majority of `voters.current` has reached. `own` is the leader's value.
    fn reached_by_majority<T: Copy + Default + Ord>(
        &self,
        own: T,
        value: impl Fn(&Voter) -> T,
    ) -> T {
        let value_of = |id: &InstanceId| match self.by_id.get(id) {
            _ if *id == self.own_id => own,
            voter => voter.map_or_else(T::default, &value),
        };
        let mut values: Vec<T> = self.seated.iter().map(value_of).collect();
        values.sort_unstable_by(|a, b| b.cmp(a));
        let last = majority_of(self.voters.current.len()) - 1;
        values.get(last).copied().unwrap_or_default()
    }
}
