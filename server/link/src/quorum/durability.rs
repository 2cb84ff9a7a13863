//! Whether a leader counts records before they are synced, and what a power loss therefore means for a voter.
//!
//! A voter stores the boot id of its machine before an unsynced record counts, and removes it when all are synced and no
//! further one will count. Only with that id is it doubtful after a restart of the machine.

use super::state::{Durability, Quorum, QuorumError, sync_logs};
use std::sync::atomic::Ordering::SeqCst;
use tandem_store::Store;

impl Quorum {
    /// Whether this instance counts only synced records while it leads.
    #[inline]
    pub fn is_durable(&self) -> bool {
        self.is_durable.load(SeqCst)
    }

    /// Applies a change of `appendfsync`. Must be called before writes are acknowledged without a sync.
    pub fn set_durable(&self, is_always: bool) -> Result<(), QuorumError> {
        self.change_durability(|it| it.is_always = is_always)
    }

    /// Begins or ends a rest. To be called regularly, because a leader that counts only synced records also stores that.
    pub fn set_resting(&self, store: &Store, is_resting: bool) -> Result<(), QuorumError> {
        self.change_durability(|it| it.is_resting = is_resting)?;
        let may_vouch = || self.is_durable() && self.leading().is_some() && self.is_exposed();
        if may_vouch() {
            let _fence = self.fence.write();
            if may_vouch() {
                self.vouch_for_logs(store)?;
            }
        }
        Ok(())
    }

    /// Whether [`set_resting`](Self::set_resting) would wait for the disk.
    pub fn is_due_to_rest(&self, is_resting: bool) -> bool {
        let has_changed = self.durability.lock().is_resting != is_resting;
        has_changed || (self.is_durable() && self.leading().is_some() && self.is_exposed())
    }

    fn change_durability(&self, change: impl Fn(&mut Durability)) -> Result<(), QuorumError> {
        let changed = || {
            let before = *self.durability.lock();
            let mut next = before;
            change(&mut next);
            (next != before).then_some(next)
        };
        if changed().is_none() {
            return Ok(());
        }
        // It excludes promotions and other changes, and lets the links go on.
        let _fence = self.fence.upgradable_read();
        let Some(next) = changed() else {
            return Ok(());
        };
        let is_durable = next.is_always || next.is_resting;
        if !is_durable && let Some(term) = self.leading() {
            self.change(|standing| {
                standing.assert_leads(term, &self.id);
                standing.unsynced_boot = Some(self.boot_id.clone());
                Ok(())
            })?;
        }
        *self.durability.lock() = next;
        self.is_durable.store(is_durable, SeqCst);
        self.leadership
            .with_tally(|tally| tally.is_durable = is_durable);
        Ok(())
    }

    pub(super) fn is_exposed(&self) -> bool {
        self.standing.lock().unsynced_boot.is_some()
    }

    /// Syncs the logs, and stores that a power loss takes no record that has counted. The caller holds the fence, and
    /// only synced records count from now on.
    pub(super) fn vouch_for_logs(&self, store: &Store) -> Result<(), QuorumError> {
        if !self.is_exposed() {
            return Ok(());
        }
        sync_logs(store)?;
        self.change(|standing| {
            standing.unsynced_boot = None;
            Ok(())
        })
    }
}
