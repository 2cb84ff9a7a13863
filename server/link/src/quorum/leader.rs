//! The handlers of the [`Quorum`] that only a leader runs: its term, its voters and the count of their votes.

use super::lease::Lease;
use super::standing::VoterState;
use super::state::{Quorum, QuorumError, stale, sync_logs};
use super::steering::Steering;
use super::tally::{Tally, VOTERS_MIN, Vote};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use tandem_proto::status::quorum::{Mandate, Term, VACANT, Voters};
use tandem_proto::{Epoch, InstanceId};
use tandem_store::{Database, Lsn, Store};

/// Time after a beacon for which the leader relies on its votes. The rest of the lease allows for clock drift.
const LEASE_USED_MS: u64 = 250;

/// The duties that a leader assigns to a replica with each beacon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Duties {
    /// Whether the replica answers beacons with votes.
    pub(crate) is_voter: bool,
    /// Whether its records count only once they are synced.
    pub(crate) must_sync: bool,
}

/// The progress of a voter in one database, as positions in the leader's log.
pub(crate) struct Holding {
    pub(crate) database: Arc<Database>,
    pub(crate) applied_lsn: Lsn,
    pub(crate) durable_lsn: Lsn,
}

/// The news from one message of a voter.
pub(crate) struct VoterReport<'a> {
    /// Instance id of the voter.
    pub(crate) id: &'a InstanceId,
    /// Present if the message answers a beacon.
    pub(crate) vote: Option<Vote>,
    /// Whether the last beacon that the voter has answered asked it to sync.
    pub(crate) is_durable: bool,
    pub(crate) holdings: &'a [Holding],
}

impl Quorum {
    /// Becomes the leader, after a [candidacy](super::Candidacy) for `term`. The caller must not write before the leader
    /// [is established](Self::is_established).
    pub(crate) fn lead(
        &self,
        store: &Store,
        term: Term,
        mandate: Mandate,
        now_ms: u64,
    ) -> Result<(), QuorumError> {
        check_seats(&mandate.voters)?;
        let steering = Steering::new(term, self.id.clone(), mandate, self.omitted);
        let _fence = self.fence.write();
        // A synced term vouches for the collected records, so they reach the disk before it does.
        sync_logs(store)?;
        let is_durable = self.is_durable.load(SeqCst);
        self.change(|standing| {
            self.check_lead(standing, &steering)?;
            if !standing.is_member {
                standing.is_founding = true;
            }
            standing.synced = term;
            standing.is_member = true;
            standing.is_doubtful = false;
            standing.unsynced_boot = (!is_durable).then(|| self.boot_id.clone());
            standing.voters = Some(steering.voters().clone());
            if let Some(charter) = steering.charter() {
                let is_issued = standing.issue(charter);
                if !is_issued && charter.is_in_force() {
                    return Err(QuorumError::OtherCharter(standing.stamp()));
                }
            }
            Ok(())
        })?;
        let mut tally = Tally::new(steering, is_durable);
        tally.seat(store);
        self.set_member(store, true);
        self.heard_ms.store(now_ms, SeqCst);
        self.leadership.begin(tally);
        Ok(())
    }

    fn check_lead(&self, standing: &VoterState, steering: &Steering) -> Result<(), QuorumError> {
        let term = steering.term();
        let voters = steering.voters();
        // A later candidate may have sealed this instance during its own candidacy.
        if standing.promised != term || standing.promised_to != self.id {
            return Err(stale(standing, term));
        }
        // A term is led only once, so that its voters all hold prefixes of one log.
        if standing.synced == term {
            return Err(stale(standing, term));
        }
        // A command that was delayed across a restart may name voters that were replaced since.
        if standing.synced.epoch == term.epoch
            && !steering.is_bound()
            && let Some(stored) = &standing.voters
            && stored.version > voters.version
        {
            return Err(QuorumError::OldVoters(voters.version));
        }
        Ok(())
    }

    /// Stops leading. Has no effect on an instance that does not lead.
    pub(crate) fn resign(&self) {
        self.leadership.end();
    }

    /// Returns the term in which this instance leads an epoch.
    pub(super) fn term_of(&self, epoch: Epoch) -> Result<Term, QuorumError> {
        let term = self.leading().filter(|term| term.epoch == epoch);
        term.ok_or(QuorumError::NotLeader(epoch))
    }

    /// Changes the voters of the leader of `epoch`. An earlier version is ignored. Under a binding charter, the leader
    /// [steers](Self::steer) towards them instead.
    ///
    /// The voters are stored before they count, so that a leader that restarts seals every instance that may have
    /// helped it to commit.
    pub fn set_voters(
        &self,
        store: &Store,
        epoch: Epoch,
        voters: Voters,
    ) -> Result<(), QuorumError> {
        check_seats(&voters)?;
        let _fence = self.fence.write();
        let term = self.term_of(epoch)?;
        // The fence prevents a new term, but the leader can resign at any point.
        let before = self.leadership.with_tally(|tally| tally.steering().clone());
        let before = before.ok_or(QuorumError::NotLeader(epoch))?;
        if before.voters().version >= voters.version {
            return Ok(());
        }
        if !before.is_bound() {
            self.change(|standing| {
                standing.assert_leads(term, &self.id);
                standing.voters = Some(voters.clone());
                Ok(())
            })?;
        }
        self.leadership.with_tally(|tally| {
            assert_eq!(tally.term, term, "no term begins under the fence");
            tally.reseat(store, |steering| steering.appoint(voters));
            // The votes of removed voters no longer count.
            self.leadership.set_lease(self.earned_lease(tally));
        });
        Ok(())
    }

    /// Removes `Voters::earlier` from `quorum.json` once the tally no longer needs it.
    pub(super) fn forget_earlier_voters(&self) -> Result<(), QuorumError> {
        let led = self
            .leadership
            .with_tally(|tally| (tally.term, tally.voters().clone()));
        let Some((term, voters)) = led else {
            return Ok(());
        };
        let is_due = |standing: &VoterState| {
            let is_longer = |it: &Voters| it.version == voters.version && !it.earlier.is_empty();
            standing.synced == term
                && voters.earlier.is_empty()
                && standing.voters.as_ref().is_some_and(is_longer)
        };
        if !is_due(&self.standing.lock()) {
            return Ok(());
        }
        self.change(|standing| {
            // This runs without the fence, so the voters may have changed meanwhile.
            if is_due(standing) {
                standing.voters = Some(voters.clone());
            }
            Ok(())
        })
    }

    /// Recomputes the commit points after the leader has synced its own logs. Returns whether one has moved.
    pub fn count_synced(&self, store: &Store) -> bool {
        let mut has_moved = false;
        self.leadership.with_tally(|tally| {
            if tally.is_durable {
                for database in store
                    .opened()
                    .filter(|it| it.committed() < it.last_record())
                {
                    has_moved |= tally.commit(database);
                }
            }
        });
        has_moved
    }

    /// Whether this instance leads, and forms a majority with the voters whose ids satisfy a condition.
    pub(crate) fn has_majority(&self, agrees: impl Fn(&InstanceId) -> bool) -> bool {
        self.leadership
            .with_tally(|tally| tally.steering().has_majorities(agrees))
            .unwrap_or(false)
    }

    /// Whether this instance leads, and the ids of all other voters satisfy a condition.
    pub(crate) fn are_all_voters(&self, fits: impl Fn(&InstanceId) -> bool) -> bool {
        let is_fine = |id: &InstanceId| *id == self.id || id.as_str() == VACANT || fits(id);
        self.leadership
            .with_tally(|tally| tally.steering().counted_sets().flatten().all(is_fine))
            .unwrap_or(false)
    }

    /// Returns the duties of the replica with this id, or `None` if the term is over.
    pub(crate) fn duties_of(&self, term: Term, id: &InstanceId) -> Option<Duties> {
        self.leadership.in_term(term, |tally| Duties {
            is_voter: tally.steering().involved().any(|it| it == id),
            must_sync: tally.is_durable,
        })
    }

    /// Counts the report of a voter, unless the term is over. Returns whether the lease or a commit point has moved.
    pub(crate) fn count(&self, term: Term, report: &VoterReport<'_>) -> bool {
        if let Some(vote) = report.vote
            && self.is_founding()
        {
            self.finish_founding(term, report.id, vote);
        }
        let mut has_moved = false;
        self.leadership.in_term(term, |tally| {
            if let Some(vote) = report.vote {
                has_moved |= self.count_vote(tally, report.id, vote);
            }
            // After a change of `appendfsync`, the stricter setting holds until the voter has answered a new beacon.
            // Only then has it stored that a power loss makes it doubtful.
            let needs_sync = report.is_durable || tally.is_durable;
            for holding in report.holdings {
                let lsn = if needs_sync {
                    holding.durable_lsn
                } else {
                    holding.applied_lsn
                };
                has_moved |= tally.acknowledged(report.id, &holding.database, lsn);
            }
        });
        has_moved
    }

    /// Returns whether the vote has extended the lease.
    fn count_vote(&self, tally: &mut Tally, id: &InstanceId, vote: Vote) -> bool {
        tally.voted(id, vote);
        if let Some(majority) = tally.majority_vote() {
            self.heard_ms.fetch_max(majority.heard_ms, SeqCst);
        }
        let earned = self.earned_lease(tally);
        let is_longer = earned > self.lease();
        if is_longer {
            self.leadership.set_lease(earned);
        }
        is_longer
    }

    /// Notes that a voter is receiving a long record, which delays the beacons that it would answer.
    pub(crate) fn count_receiving(&self, term: Term, id: &InstanceId, now_ms: u64) {
        self.leadership.in_term(term, |tally| {
            let alive_ms = tally.receiving(id, now_ms);
            self.note_progress(alive_ms);
        });
    }

    /// Notes that a majority has made progress at this time.
    pub(crate) fn note_progress(&self, at_ms: u64) {
        self.progress_ms.fetch_max(at_ms, SeqCst);
    }

    /// Clears `is_founding` once a majority has the records from Async mode. After a failure, the next vote retries.
    ///
    /// The tally is not locked while the file is written, so the instance may be in another term by then. This
    /// majority says nothing about that term.
    fn finish_founding(&self, term: Term, id: &InstanceId, vote: Vote) {
        let majority = self.leadership.in_term(term, |tally| {
            tally.voted(id, vote);
            tally.majority_vote()
        });
        if majority.flatten().is_none() {
            return;
        }
        let stored = self.change(|standing| {
            if standing.synced == term {
                standing.is_founding = false;
            }
            Ok(())
        });
        if let Err(error) = stored {
            let error = &error as &dyn std::error::Error;
            tracing::warn!(error, "failed to enter quorum mode");
        }
    }

    /// Returns the lease that the votes of the current voters justify.
    ///
    /// A voter counts the lease from its vote, and the leader from the beacon before it. A delay on the link therefore
    /// shortens only the leader's view of the lease.
    ///
    /// A founding leader gets no lease, and so does not write. Its successor merges all of its records, which must not
    /// include an uncommitted one.
    pub(super) fn earned_lease(&self, tally: &Tally) -> Lease {
        let Some(majority) = tally.majority_vote() else {
            return Lease::Awaited;
        };
        if self.is_founding() {
            return Lease::Awaited;
        }
        Lease::Until(majority.asked_ms.saturating_add(LEASE_USED_MS))
    }
}

fn check_seats(voters: &Voters) -> Result<(), QuorumError> {
    if voters.current.len() < VOTERS_MIN {
        return Err(QuorumError::TooFewVoters);
    }
    Ok(())
}
