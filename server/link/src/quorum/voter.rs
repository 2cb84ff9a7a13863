//! The votes of a replica. It stores or removes its [boot id](super::durability) in the background, and until then
//! lets the leader count only its synced records.

use super::lease::Lease;
use super::state::{Grant, LEASE_MS, Quorum, QuorumError, sync_logs};
use tandem_store::Store;

impl Quorum {
    /// Records a vote for the leader of the promised term, under [`hold_promises`](Self::hold_promises). The instance
    /// has everything that the leader had when they were linked, and nothing else. `is_durable` says whether the leader
    /// counts only synced records. Returns whether it has to for this voter.
    ///
    /// Only the first vote in a term waits for the disk.
    pub(crate) fn vote(
        &self,
        store: &Store,
        is_durable: bool,
        now_ms: u64,
    ) -> Result<bool, QuorumError> {
        assert_eq!(self.lease(), Lease::Unneeded, "a leader does not vote");
        if !self.is_in_step() {
            // The stored standing vouches for the records that the voter has caught up with, so they are synced first.
            sync_logs(store)?;
            self.change(|standing| {
                standing.synced = standing.promised;
                standing.is_doubtful = false;
                standing.unsynced_boot = (!is_durable).then(|| self.boot_id.clone());
                Ok(())
            })?;
        }
        let holder = self.standing.lock().promised_to.clone();
        let until_ms = now_ms + LEASE_MS;
        *self.granted.lock() = Grant { holder, until_ms };
        Ok(!self.request_exposure(!is_durable))
    }

    /// Notes whether unsynced records should count. Returns whether they may already.
    fn request_exposure(&self, is_wanted: bool) -> bool {
        let mut exposure = self.exposure.lock();
        let is_exposed = !exposure.is_ending && self.is_exposed();
        exposure.wanted = (is_exposed != is_wanted).then_some(is_wanted);
        is_wanted && is_exposed
    }

    /// Whether [`settle_exposure`](Self::settle_exposure) would wait for the disk.
    pub fn is_exposure_due(&self) -> bool {
        self.exposure.lock().wanted.is_some()
    }

    /// Stores or removes the boot id, as the last vote has requested. To be called regularly, by one thread. After a
    /// failure, the next vote repeats the request.
    pub fn settle_exposure(&self, store: &Store) -> Result<(), QuorumError> {
        let _promises = self.hold_promises();
        let mut exposure = self.exposure.lock();
        let is_voter = self.is_member() && self.lease() == Lease::Unneeded;
        let Some(is_wanted) = exposure.wanted.take().filter(|_| is_voter) else {
            return Ok(());
        };
        exposure.is_ending = !is_wanted;
        drop(exposure);
        if is_wanted {
            return self.change(|standing| {
                standing.unsynced_boot = Some(self.boot_id.clone());
                Ok(())
            });
        }
        let ended = self.vouch_for_logs(store);
        self.exposure.lock().is_ending = false;
        ended
    }
}
