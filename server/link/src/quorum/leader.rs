//! The part of the [`Quorum`] that only a leader uses: its term, its voters and its lease.

use super::state::{Quorum, QuorumError, stale, sync_logs};
use super::tally::{Tally, Vote};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use tandem_proto::status::quorum::{Term, VACANT, Voters};
use tandem_store::{Database, Store};

/// Time after a beacon for which the leader relies on its votes. The rest of the lease allows for clock drift.
const LEASE_USED_MS: u64 = 250;

impl Quorum {
    /// Becomes the leader, after a [candidacy](super::Candidacy) for `term`. The caller must not write before the leader
    /// [is established](Self::is_established).
    pub fn lead(
        &self,
        store: &Store,
        (term, voters): (Term, Voters),
        now_ms: u64,
    ) -> Result<(), QuorumError> {
        check_seats(&voters)?;
        let _fence = self.fence.write();
        sync_logs(store)?;
        let is_durable = self.is_durable.load(SeqCst);
        self.change(|standing| {
            if (standing.promised, &standing.promised_to) != (term, &self.id)
                || standing.synced == term
            {
                return Err(stale(standing, term));
            }
            // A command that was delayed across a restart may name voters that were replaced since.
            let stored = standing
                .voters
                .as_ref()
                .filter(|_| standing.synced.epoch == term.epoch);
            if stored.is_some_and(|it| it.version > voters.version) {
                return Err(QuorumError::OldVoters(voters.version));
            }
            standing.is_founding |= !standing.is_member;
            (standing.synced, standing.is_member, standing.is_doubtful) = (term, true, false);
            standing.unsynced_boot = (!is_durable).then(|| self.boot_id.clone());
            standing.voters = Some(voters.clone());
            Ok(())
        })?;
        let mut next = Tally::new(term, self.id.clone(), is_durable);
        next.set_voters(voters, store);
        self.set_member(store, true);
        let mut tally = self.tally.lock();
        self.lease_until_ms.store(0, SeqCst);
        self.heard_ms.store(now_ms, SeqCst);
        self.begin_generation();
        *tally = Some(next);
        Ok(())
    }

    /// Stops leading.
    pub fn resign(&self) {
        let mut tally = self.tally.lock();
        if tally.take().is_some() {
            self.begin_generation();
            self.lease_until_ms.store(u64::MAX, SeqCst);
        }
    }

    /// Changes the voters of the leader of `epoch`. An earlier version is ignored.
    pub fn set_voters(&self, store: &Store, epoch: u64, voters: Voters) -> Result<(), QuorumError> {
        check_seats(&voters)?;
        let _fence = self.fence.write();
        match self
            .tally
            .lock()
            .as_ref()
            .filter(|it| it.term.epoch == epoch)
        {
            None => return Err(QuorumError::NotLeader(epoch)),
            Some(tally) if tally.voters().version >= voters.version => return Ok(()),
            Some(_) => {}
        }
        self.change(|standing| {
            standing.voters = Some(voters.clone());
            Ok(())
        })?;
        if let Some(tally) = self.tally.lock().as_mut() {
            tally.set_voters(voters, store);
            // Votes of removed voters no longer count. A lease end of at least 1 keeps `is_established` true.
            let is_established = self.is_established();
            let until_ms = self.lease_end_ms(tally).max(u64::from(is_established));
            self.lease_until_ms.store(until_ms, SeqCst);
        }
        Ok(())
    }

    /// Removes `Voters::earlier` from `quorum.json` once the tally no longer needs it. To be called regularly.
    pub fn forget_earlier_voters(&self) -> Result<(), QuorumError> {
        let Some(current) = self.tally.lock().as_ref().map(|it| it.voters().clone()) else {
            return Ok(());
        };
        self.change(|standing| {
            let stored = standing.voters.as_mut();
            if let Some(stored) = stored.filter(|it| it.version == current.version) {
                *stored = current;
            }
            Ok(())
        })
    }

    /// Applies a change of `appendfsync`. Must be called before writes are acknowledged without a sync.
    pub fn set_durable(&self, is_durable: bool) -> Result<(), QuorumError> {
        if self.is_durable.swap(is_durable, SeqCst) == is_durable {
            return Ok(());
        }
        let _fence = self.fence.write();
        if !is_durable && self.leading().is_some() {
            self.note_unsynced()?;
        }
        if let Some(tally) = self.tally.lock().as_mut() {
            tally.is_durable = is_durable;
        }
        Ok(())
    }

    fn note_unsynced(&self) -> Result<(), QuorumError> {
        self.change(|standing| {
            standing.unsynced_boot = Some(self.boot_id.clone());
            Ok(())
        })
    }

    /// Recomputes the commit points after the leader has synced its own logs. Returns whether one has moved.
    pub fn count_synced(&self, store: &Store) -> bool {
        let tally = self.tally.lock();
        let tally = tally.as_ref().filter(|it| it.is_durable);
        tally.is_some_and(|it| store.opened().filter(|one| it.commit(one)).count() > 0)
    }

    /// Whether this instance leads, and forms a majority with the voters whose ids satisfy a condition.
    pub(crate) fn has_majority(&self, agrees: impl Fn(&str) -> bool) -> bool {
        self.tally
            .lock()
            .as_ref()
            .is_some_and(|it| it.has_majority(agrees))
    }

    /// Whether this instance leads, and the ids of all other voters satisfy a condition.
    pub(crate) fn are_all_voters(&self, fits: impl Fn(&str) -> bool) -> bool {
        let is_fine = |id: &String| *id == self.id || id == VACANT || fits(id);
        self.tally
            .lock()
            .as_ref()
            .is_some_and(|it| it.voters().current.iter().all(is_fine))
    }

    /// Returns whether a receiver is a voter and whether it has to sync its records, or `None` if the term is over.
    pub(crate) fn terms_for(&self, term: Term, id: &str) -> Option<(bool, bool)> {
        let tally = self.tally.lock();
        let tally = tally.as_ref().filter(|it| it.term == term)?;
        Some((tally.is_seated(id), tally.is_durable))
    }

    /// Counts a voter's vote, if it has sent one, and its applied and durable LSNs. `is_durable` says whether it was
    /// asked to sync. Returns whether the lease or a commit point has moved.
    pub(crate) fn count(
        &self,
        (term, id, is_durable): (Term, &str, bool),
        vote: Option<Vote>,
        held: &[(Arc<Database>, u64, u64)],
    ) -> bool {
        if let Some(vote) = vote.filter(|_| self.is_founding()) {
            self.finish_founding(term, id, vote);
        }
        let mut tally = self.tally.lock();
        let Some(tally) = tally.as_mut().filter(|it| it.term == term) else {
            return false;
        };
        let mut has_moved = false;
        if let Some(vote) = vote {
            tally.voted(id, vote);
            self.heard_ms
                .fetch_max(tally.majority_vote().heard_ms, SeqCst);
            let until_ms = self.lease_end_ms(tally);
            has_moved = self.lease_until_ms.fetch_max(until_ms, SeqCst) < until_ms;
        }
        let is_durable = is_durable || tally.is_durable;
        for (database, applied, durable) in held {
            let lsn = if is_durable { durable } else { applied };
            has_moved |= tally.acknowledged(id, database, *lsn);
        }
        has_moved
    }

    /// Notes that a voter is receiving a long record, which delays the beacons that it would answer.
    pub(crate) fn count_receiving(&self, (term, id): (Term, &str), now_ms: u64) {
        if let Some(tally) = self.tally.lock().as_mut().filter(|it| it.term == term) {
            self.note_progress(tally.receiving(id, now_ms));
        }
    }

    /// Notes that a majority has made progress at this time.
    pub(crate) fn note_progress(&self, at_ms: u64) {
        self.progress_ms.fetch_max(at_ms, SeqCst);
    }

    /// Clears `is_founding` once a majority has the records from Async mode. Until then, the leader gets no lease.
    fn finish_founding(&self, term: Term, id: &str, vote: Vote) {
        match self.tally.lock().as_mut().filter(|it| it.term == term) {
            None => return,
            Some(tally) => {
                tally.voted(id, vote);
                if tally.majority_vote().heard_ms == 0 {
                    return;
                }
            }
        }
        let stored = self.change(|standing| {
            standing.is_founding &= standing.synced != term;
            Ok(())
        });
        if let Err(error) = stored {
            let error = &error as &dyn std::error::Error;
            tracing::warn!(error, "failed to enter quorum mode");
        }
    }

    fn lease_end_ms(&self, tally: &Tally) -> u64 {
        match tally.majority_vote() {
            Vote { heard_ms: 0, .. } => 0,
            _ if self.is_founding() => 0,
            Vote { asked_ms, .. } => asked_ms.saturating_add(LEASE_USED_MS),
        }
    }
}

fn check_seats(voters: &Voters) -> Result<(), QuorumError> {
    if voters.current.len() < 2 {
        return Err(QuorumError::TooFewVoters);
    }
    Ok(())
}
