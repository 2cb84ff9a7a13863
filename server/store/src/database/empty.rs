//! `FLUSHDB` of a database with counters of other origins. The flush must list and remember each of them
//! (merge-model.md, rule 9), so it uses one record only if they are few, and otherwise works in steps. Neither way
//! locks the database for long.

use super::survey::Survey;
use super::{Database, Locked, Receipt};
use crate::error::StoreError;
use crate::hash::SliceId;
use tandem_merge::{Effect, EffectWriter, Object, Objects, Observed, Stamp, Watermarks};

/// Memory that a flush takes for each counter.
const COUNTER_BYTES: usize = 256;
/// Memory limit for the counters of one flush. At this limit, other clients wait for about 0.1 s.
const COUNTERS_BYTES_MAX: usize = 16 << 20;
/// Size of a database in bytes up to which a search for counters is too short to be noticed.
const SMALL_BYTES: u64 = 1 << 20;
/// Maximum number of keys per record in a stepwise flush.
const STEP_KEYS: usize = 128;

impl Database {
    /// Whether a flush would have to search a large database for counters.
    pub fn is_slow_to_flush(&self) -> bool {
        let growing = self.cells.lock_stripe(0).origins.growing();
        self.cells.contributors().meets(growing)
            && self.cells.memory().0 as u64 + self.cells.tree().disk_bytes() > SMALL_BYTES
    }

    /// Searches for the counters that a flush has to name, and then locks the database for
    /// [`Locked::flush`]. Returns `None` if they are too many for that.
    pub fn lock_for_flush(
        &self,
        now: impl FnOnce() -> Stamp,
    ) -> Result<Option<Locked<'_>>, StoreError> {
        let Some(mut survey) = Survey::begin(self, None) else {
            return Ok(None);
        };
        let origins = std::sync::Arc::clone(survey.origins());
        let mut room = self.options.side_bytes.min(COUNTERS_BYTES_MAX);
        let are_few = survey.find_counters(self, |object| {
            let bytes = object.key().len() + COUNTER_BYTES * object.element_bound();
            let left = room.checked_sub(bytes)?;
            let is_wanted = object.has_dead() || object.counters(Stamp::MAX, &origins).count() > 0;
            if is_wanted {
                room = left;
            }
            Some(is_wanted)
        })?;
        if !are_few || survey.read_log(self).is_none() {
            return Ok(None);
        }
        let mut locked = self.lock_all(now());
        survey.finish(self, &mut locked.guards);
        locked.load_contributors()?;
        Ok(Some(locked))
    }

    /// Removes the keys of one of the `STRIPES * SLICES` slices, a few with each record. Returns the
    /// last record.
    pub fn remove_slice(&self, slice: usize, now: Stamp) -> Result<Option<Receipt>, StoreError> {
        let mut keys = Vec::new();
        let collect = |_, object: &Object| {
            keys.push(object.key().to_vec());
            true
        };
        self.cells.visit_slice(SliceId::nth(slice), 0, collect)?;
        let mut last = None;
        for step in keys.chunks(STEP_KEYS) {
            let mut locked = self.lock_keys(step.iter().map(Vec::as_slice), now)?;
            locked.show_outlines(true);
            let receipt = match locked.clear(step) {
                Err(StoreError::TooLarge { .. }) => {
                    locked.remove_in_batches(step.iter().map(|key| (&key[..], Stamp::MAX)))?;
                    locked.clear(step)?
                }
                receipt => receipt?,
            };
            last = receipt.or(last);
            locked.leave_ready();
        }
        Ok(last)
    }
}

impl Locked<'_> {
    /// Removes all keys with one record. The whole database must be locked, and its
    /// [contributors](Self::load_contributors) loaded.
    pub fn flush(&mut self) -> Result<Option<Receipt>, StoreError> {
        let effects = self.draft_flush()?;
        self.commit(&effects)
    }

    /// Returns the effects of that record.
    pub fn draft_flush(&self) -> Result<EffectWriter, StoreError> {
        let mut effects = EffectWriter::default();
        self.read(|view| {
            let mut draft = view.draft();
            draft.flush(view.contributors());
            draft.finish(&mut effects);
        })?;
        Ok(effects)
    }

    /// Removes these keys with one record, including expired content.
    fn clear(&mut self, keys: &[Vec<u8>]) -> Result<Option<Receipt>, StoreError> {
        let (mut effects, mut watermarks) = (EffectWriter::default(), Vec::new());
        self.read(|view| {
            for object in keys.iter().filter_map(|key| view.object(key)) {
                watermarks.clear();
                object.observed_watermarks(Observed::All, false, view.origins(), &mut watermarks);
                effects.push(&Effect::Clear {
                    key: object.key(),
                    watermarks: Watermarks(&watermarks),
                });
            }
        })?;
        self.commit(&effects)
    }
}
