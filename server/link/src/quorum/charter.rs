//! The handlers of the [`Quorum`] that store, issue and end charters.

use super::state::{Quorum, QuorumError};
use std::collections::BTreeSet;
use tandem_proto::status::quorum::{Charter, CharterStamp, Preferences, Term, VACANT};
use tandem_proto::{Epoch, InstanceId};
use tandem_store::Store;

impl Quorum {
    /// Returns the stored charter.
    pub fn charter(&self) -> Option<Charter> {
        self.standing.lock().charter.clone()
    }

    /// Whether the stored charter is binding.
    pub fn is_bound(&self) -> bool {
        let standing = self.standing.lock();
        standing.charter.as_ref().is_some_and(Charter::is_binding)
    }

    /// Stores a charter from another instance of the group, unless it is outdated. Returns whether it did.
    pub fn adopt(&self, charter: &Charter) -> Result<bool, QuorumError> {
        if !self.standing.lock().accepts(charter) {
            return Ok(false);
        }
        let mut is_adopted = false;
        self.change(|standing| {
            is_adopted = standing.adopt(charter);
            Ok(())
        })?;
        if is_adopted {
            log_stored(charter);
        }
        Ok(is_adopted)
    }

    /// Notes the promise and the charter that another instance had stored at one moment.
    pub fn note_stored(&self, id: &InstanceId, promised: Term, stamp: CharterStamp) {
        self.leadership
            .with_tally(|tally| tally.note_stored(id, promised, stamp));
    }

    /// Returns the present and future voters that have not confirmed the charter of this leader.
    pub fn unaware(&self) -> Vec<InstanceId> {
        let mut ids = BTreeSet::new();
        self.leadership.with_tally(|tally| {
            let steering = tally.steering();
            if steering.charter().is_some() {
                let unaware = steering.involved().filter(|id| !steering.has_confirmed(id));
                ids.extend(unaware.cloned());
            }
        });
        ids.remove(VACANT);
        ids.into_iter().collect()
    }

    /// Gives the leader of `epoch` the preferences for the rest of its term. `seen` is the stamp on which they are based,
    /// so that a delayed command does not undo a later one.
    pub fn prefer(
        &self,
        epoch: Epoch,
        seen: CharterStamp,
        preferences: Preferences,
    ) -> Result<(), QuorumError> {
        if !preferences.are_valid() {
            return Err(QuorumError::InvalidPreferences);
        }
        let term = self.term_of(epoch)?;
        let outcome = self.leadership.in_term(term, |tally| {
            let stamp = CharterStamp::of(tally.steering().charter());
            if stamp != seen {
                return Err(QuorumError::OtherCharter(stamp));
            }
            tally.prefer(preferences);
            Ok(())
        });
        outcome.ok_or(QuorumError::NotLeader(epoch))?
    }

    /// Takes the next step of a leader towards its preferences. Returns whether it has issued a charter. To be called
    /// regularly.
    ///
    /// Other instances can see the charter before the tally counts by it. That is safe, because it shares a set with
    /// the previous one.
    pub fn steer(&self, store: &Store, now_ms: u64) -> Result<bool, QuorumError> {
        self.forget_earlier_voters()?;
        if self.next_charter(now_ms).is_none() {
            return Ok(false);
        }
        // The fence keeps out another term, other voters and another call of this function.
        let _fence = self.fence.write();
        let Some(charter) = self.next_charter(now_ms) else {
            return Ok(false);
        };
        self.change(|standing| {
            if !standing.issue(&charter) {
                return Err(QuorumError::OtherCharter(standing.stamp()));
            }
            Ok(())
        })?;
        log_stored(&charter);
        self.leadership.with_tally(|tally| {
            tally.reseat(store, |steering| steering.enact(charter));
            self.leadership.set_lease(self.earned_lease(tally));
        });
        Ok(true)
    }

    fn next_charter(&self, now_ms: u64) -> Option<Charter> {
        if !self.is_established() {
            return None;
        }
        let stored = self.standing.lock().stamp();
        let next = self.leadership.with_tally(|tally| {
            tally.note_stored(&self.id, tally.term, stored);
            tally.next_charter(now_ms)
        });
        next.flatten().filter(|it| it.stamp > stored)
    }

    /// Ends the elections of a group that continues in Async mode with this epoch. Returns whether the other voters
    /// have to be told, because the charter was in force.
    ///
    /// The charter that says so outlives quorum mode. It defeats every candidate that finds it in a ballot.
    pub fn dissolve(&self, epoch: Epoch) -> Result<bool, QuorumError> {
        if epoch <= self.promised().epoch {
            return Ok(false);
        }
        let term = Term { epoch, round: 0 };
        let Some(charter) = self.charter().filter(Charter::is_in_force) else {
            return Ok(false);
        };
        self.adopt(&Charter {
            stamp: CharterStamp { term, version: 0 },
            voters: charter.voters,
            ..Charter::default()
        })
    }

    /// Forgets the promises and the charter, because the instance has joined another group.
    pub(crate) fn leave_group(&self, store: &Store) -> Result<(), QuorumError> {
        self.change(|standing| {
            standing.charter = None;
            Ok(())
        })?;
        self.leave(store)
    }
}

fn log_stored(charter: &Charter) {
    tracing::info!(
        stamp = %charter.stamp,
        mode = %charter.mode,
        is_transitional = charter.is_transitional,
        voters = ?charter.voters.current,
        earlier = ?charter.voters.earlier,
        "stored a charter"
    );
}
