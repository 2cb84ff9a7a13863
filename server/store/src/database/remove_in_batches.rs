//! Removals whose watermarks would not fit in one record. The contributions to counters are removed first, in separate
//! records, so that the rest is small (merge-model.md, rules 2 and 9).

use super::{Database, Locked, Receipt};
use crate::error::StoreError;
use crate::lsn::Lsn;
use std::sync::atomic::Ordering;
use tandem_merge::record::RECORD_BYTES_MAX;
use tandem_merge::{CellId, Effect, EffectWriter, Objects, Observed, Stamp, Watermarks};

/// Size of the effects at which a batch is committed.
const PART_BYTES: usize = RECORD_BYTES_MAX / 2;

impl Locked<'_> {
    /// Removes the counters of these keys element by element, in as many records as necessary. Only elements whose
    /// content is no newer than the stamp of their key are removed. The keys must be locked and loaded. Returns the
    /// receipt of the last record.
    pub fn remove_in_batches<'k>(
        &mut self,
        keys: impl IntoIterator<Item = (&'k [u8], Stamp)>,
    ) -> Result<Option<Receipt>, StoreError> {
        let (mut last, mut part, mut watermarks) = (None, EffectWriter::default(), Vec::new());
        for (key, upto) in keys {
            // The elements are collected before the first batch changes the object.
            let elements = self.read(|view| {
                let object = view.object(key).into_iter();
                let counters = object.flat_map(|object| object.counters(upto, view.origins()));
                counters
                    .map(|(kind, name)| (kind, name.to_vec()))
                    .collect::<Vec<_>>()
            })?;
            for (kind, name) in elements {
                self.read(|view| {
                    let Some(object) = view.object(key) else {
                        return;
                    };
                    watermarks.clear();
                    let observed = Observed::Element(kind, &name);
                    object.observed_watermarks(observed, false, view.origins(), &mut watermarks);
                    part.push(&Effect::Remove {
                        key,
                        cell: CellId::Element(kind, &name),
                        watermarks: Watermarks(&watermarks),
                    });
                })?;
                if part.bytes().len() >= PART_BYTES {
                    last = self.commit(&part)?.or(last);
                    part.clear();
                }
            }
        }
        Ok(self.commit(&part)?.or(last))
    }
}

impl Database {
    /// Stops serving the log up to the end of the segment that contains `lsn`, because it is damaged or cannot be sent.
    /// A receiver that needs it gets a full resync. The data is intact, and a checkpoint is requested to make it
    /// independent of that log.
    pub fn give_up_log_at(&self, lsn: Lsn) {
        // A link and the scrub can find the same damage. Giving up more log would restart the full resync.
        if lsn < self.serve_from() {
            self.needs_checkpoint.store(true, Ordering::Release);
            return;
        }
        let segments = self.log.segments();
        let next = segments.into_iter().find(|info| info.base > lsn);
        let mut commit = self.commit.lock();
        let (vv, base) = match next {
            Some(info) => (info.vv, info.base),
            None => (commit.history.vv.clone(), commit.head()),
        };
        commit.raise_base(&vv);
        self.serve_from.fetch_max(base, Ordering::AcqRel);
        self.needs_checkpoint.store(true, Ordering::Release);
    }
}
