//! Removes the absences that every master has observed, with the content that has lost (merge-model.md, rule 24).

use super::{BATCH_KEYS, ExpiryPass, GRACE_MS, SweepResult};
use tandem_merge::draft::direct;
use tandem_merge::{Dot, EffectWriter, Objects as _};
use tandem_store::StoreError;
use tandem_store::database::Unsettled;

impl ExpiryPass<'_> {
    /// Settles the keys that no concurrent write can reach any more, and postpones the others.
    pub(super) fn settle(
        &self,
        keys: &[Unsettled],
        swept: &mut SweepResult,
    ) -> Result<(), StoreError> {
        if keys.is_empty() {
            return Ok(());
        }
        let (due, waiting) = self.partition(keys, swept);
        for key in waiting.iter().filter(|it| it.time > 0) {
            swept.note_wait(key.time);
        }
        self.database.keep(waiting.iter().map(|it| &it.key[..]));
        let mut batches = due.chunks(BATCH_KEYS);
        batches.try_for_each(|batch| self.settle_batch(batch, swept))
    }

    fn partition<'k>(
        &self,
        keys: &'k [Unsettled],
        swept: &mut SweepResult,
    ) -> (Vec<&'k Unsettled>, Vec<&'k Unsettled>) {
        let commit = self.database.commit();
        let sweep = self.sweep_of(&commit);
        let is_own = |dot: &Dot| {
            let origin = commit.history.origins.origin(dot.origin);
            origin.is_some_and(|origin| origin.server_id == self.meta.server_id)
        };
        keys.iter().partition(|key| {
            let absence = key.absence();
            if self.is_writer && sweep.owes_heartbeat(&absence) {
                swept.awaited.insert(self.database.number);
            }
            let is_in_charge = key.by.iter().any(is_own) || self.passed_ms(key.time) > GRACE_MS;
            let may_write = self.is_writer && !self.is_passive && !self.is_replaced;
            may_write && is_in_charge && sweep.may_settle(&absence)
        })
    }

    fn settle_batch(
        &self,
        mut keys: &[&Unsettled],
        swept: &mut SweepResult,
    ) -> Result<(), StoreError> {
        while !keys.is_empty() {
            let names: Vec<&[u8]> = keys.iter().map(|it| &it.key[..]).collect();
            let (mut locked, count) = self.database.lock_first(&names, self.now)?;
            let mut effects = EffectWriter::default();
            locked.read(|view| {
                for key in &keys[..count] {
                    // A later removal has put the key on the agenda again.
                    if let Some(object) = view.object(&key.key)
                        && object.absence().1 == key.by
                    {
                        direct::settle(self.author(object, locked.own(), view), &mut effects);
                    }
                }
            })?;
            swept.wrote |= locked.commit(&effects)?.is_some();
            keys = &keys[count..];
        }
        Ok(())
    }
}
