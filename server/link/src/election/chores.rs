//! Decides what an elector stores, and when.

use super::facts::Facts;
use super::memory::Memory;
use super::notice::Notice;
use super::order::Chore;
use super::peers::{Peers, call_timeout_ms};
use super::witness::Witness;
use tandem_proto::status::quorum::Election;

/// Interval at which the memory is stored while only numbers of records change.
const SAVE_PERIOD_MS: u64 = 30_000;
/// Pause after a chore has failed.
const CHORE_RETRY_MS: u64 = 1_000;

/// The work for the disk. One chore runs at a time.
#[derive(Debug, Default)]
pub(super) struct Chores {
    running: Option<Chore>,
    /// Earliest time for the next one.
    next_ms: u64,
    /// Whether a notice has arrived since the last one.
    pub(super) has_notices: bool,
    saved: Memory,
    saved_ms: u64,
    /// Earliest time to store the memory again. Its failure delays no other work.
    next_save_ms: u64,
}

impl Chores {
    pub(super) fn new(saved: Memory) -> Self {
        Self {
            saved,
            ..Self::default()
        }
    }

    /// Returns the chore that is due. `canvass_ms` is the time since which the instance has missed its leader or majority.
    pub(super) fn begin(
        &mut self,
        facts: &Facts,
        peers: &Peers,
        witness: &mut Witness,
        elections: &[Election],
        canvass_ms: Option<u64>,
    ) -> Option<Chore> {
        let now = facts.now;
        if self.running.is_some() || now.uptime_ms < self.next_ms {
            return None;
        }
        let mut chore = Chore {
            doubt: witness.doubt.clone(),
            ..Chore::default()
        };
        if std::mem::take(&mut self.has_notices) {
            let stances = peers.notices().map(|it| &it.stance);
            let later = stances.filter(|it| it.stamp() > facts.stamp());
            chore.charter = later
                .max_by_key(|it| it.stamp())
                .and_then(|it| it.ballot.charter.clone());
            if facts.office.is_some() {
                let confirmation =
                    |it: &Notice| (it.id.clone(), it.stance.promised, it.stance.stamp());
                chore.confirmations = peers.notices().map(confirmation).collect();
            }
        }

        // The promises of an election should not wait for this file.
        let is_electing = canvass_ms.is_some_and(|it| now.since(it) < call_timeout_ms(facts));
        let is_due = witness.has_news
            || self.saved.elections != elections
            || now.since(self.saved_ms) >= SAVE_PERIOD_MS;
        if is_due && !is_electing && now.uptime_ms >= self.next_save_ms {
            witness.has_news = false;
            self.saved_ms = now.uptime_ms;
            let memory = Memory {
                elections: elections.to_vec(),
                milestones: witness.milestones.clone(),
            };
            chore.memory = (memory != self.saved).then_some(memory);
        }
        if chore != Chore::default() {
            self.running = Some(chore);
        }
        self.running.clone()
    }

    pub(super) fn end(&mut self, facts: &Facts, witness: &mut Witness, is_done: bool) {
        let Some(chore) = self.running.take() else {
            return;
        };
        if !is_done {
            let retry_ms = facts.now.uptime_ms + CHORE_RETRY_MS;
            if chore.memory.is_some() {
                self.next_save_ms = retry_ms;
                witness.has_news = true;
            } else {
                self.next_ms = retry_ms;
            }
            self.has_notices = true;
            return;
        }
        if let Some((promised, _)) = chore.doubt {
            witness.note_mended(promised);
        }
        if let Some(memory) = chore.memory {
            self.saved = memory;
        }
    }
}
