//! Remembers where a scan has met damage, so that the next full resync fails at once and not after most of its transfer.

use super::image::visit_range;
use super::part::copy_part;
use crate::database::Database;
use crate::error::StoreError;
use crate::scan_step::ScanStep;

impl Database {
    /// Remembers a step that has failed, if the tree is to blame.
    pub(super) fn note_failed_scan(&self, step: ScanStep, error: &StoreError) {
        if matches!(error, StoreError::Tree(_)) {
            *self.failed_scan.lock() = Some(step);
        }
    }

    /// Repeats the read at which the last scan of a damaged tree has failed. Succeeds if there was none.
    pub fn check_scannable(&self) -> Result<(), StoreError> {
        if self.damage().is_none() {
            return Ok(());
        }
        self.check_complete()?;
        let step = self.failed_scan.lock().clone();
        match step {
            None => Ok(()),
            Some(ScanStep::Range { first, last }) => visit_range(self, first, last, |_, _| true),
            Some(ScanStep::Part {
                key,
                from,
                bytes_max,
            }) => copy_part(self, &key, (from.as_ref(), None), bytes_max).map(drop),
        }
    }
}
