//! Removes expired fields of hashes when no extension can arrive any more (merge-model.md, rule 20).

use super::{ExpiryPass, SweepResult};
use crate::notify::keyspace_events::{Event, KeyEvent};
use tandem_merge::draft::{DueField, Removal};
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{EffectWriter, Stamp};
use tandem_store::StoreError;

impl ExpiryPass<'_> {
    /// Removes expired fields of a hash with one record. If more are left, the key is found again.
    pub(super) fn remove_fields(
        &self,
        key: &[u8],
        swept: &mut SweepResult,
    ) -> Result<(), StoreError> {
        let (confirmations, of_present) = {
            let commit = self.database.commit();
            let of_present = self.sweep_of_present(&commit);
            let of_present = of_present.map(|(absence, sweep)| (absence, sweep.confirmations()));
            (self.sweep_of(&commit).confirmations(), of_present)
        };
        let is_confirmed = |due: &DueField| match &of_present {
            Some((absence, given)) if absence.has_missed(due.created, due.end) => {
                given.cover(&due.expired())
            }
            _ => confirmations.cover(&due.expired()),
        };
        let mut locked = self.database.lock_one(key, self.now)?;
        let mut effects = EffectWriter::default();
        let mut count = 0;
        let mut names = Vec::new();
        let fields = locked.read(|view| {
            let decide = |due: &DueField| {
                let is_agreed = is_confirmed(due) || view.is_only_here(key, due);
                self.removal_of(due, is_agreed)
            };
            let mut draft = view.draft();
            let fields = draft.sweep_fields_reporting(key, &decide, &mut |field| {
                count += 1;
                if self.notifier.names_fields() {
                    names.push(field.to_vec());
                }
            });
            draft.finish(&mut effects);
            fields
        })?;
        let receipt = match locked.commit(&effects) {
            Err(StoreError::TooLarge { .. }) if !locked.is_shown(key)? => {
                locked.remove_in_batches([(key, Stamp::MAX)])?
            }
            receipt => receipt?,
        };
        swept.wrote |= receipt.is_some();
        if fields.has_removed {
            swept.expired_fields += count;
            let on_key = |event| KeyEvent::new(self.database.number, event, key);
            let expired = KeyEvent {
                fields: names,
                ..on_key(Event::FIELDS_EXPIRED)
            };
            let deleted = (!locked.is_shown(key)?).then(|| on_key(Event::DEL));
            self.notifier.publish([expired].into_iter().chain(deleted));
        }
        drop(locked);
        if let Some(due) = &fields.postponed {
            self.database.keep_fields(key);
            swept.note_wait(due.end);
            swept.awaits_replicas |= self.awaits_replica(due);
            let commit = self.database.commit();
            if self.has_other_members() && self.sweep_of(&commit).owes_heartbeat(&due.expired()) {
                swept.awaited.insert(self.database.number);
            }
        }
        Ok(())
    }

    /// Decides about a field. `is_agreed` tells that no other group can still extend it.
    fn removal_of(&self, due: &DueField, is_agreed: bool) -> Removal {
        // The other members go on confirming until they hear of the successor.
        let may_miss_writes = self.is_replaced && self.has_other_members();
        if self.is_passive || may_miss_writes {
            Removal::Postponed
        } else if !is_agreed {
            let recent = self
                .absence
                .as_ref()
                .map(|it| Removal::Recent(stamp_of_ms(it.ended_before_ms)));
            recent.unwrap_or(Removal::Postponed)
        } else if !self.awaits_replica(due) {
            Removal::Confirmed
        } else if self.passed_ms(due.end) > self.absence_ms {
            Removal::Forced
        } else {
            Removal::Postponed
        }
    }

    fn awaits_replica(&self, due: &DueField) -> bool {
        self.silence.holds_field(self.passed_ms(due.end))
    }

    fn has_other_members(&self) -> bool {
        self.members
            .iter()
            .any(|member| *member != self.meta.server_id)
    }
}
