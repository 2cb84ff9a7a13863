//! Copies a collection to another key (merge-model.md, rule 19).

use super::Table;
use crate::collection::rows::Redot;
use crate::origin::Origins;

impl Table {
    /// Returns the visible elements as writes of one record. Takes constant time.
    pub(crate) fn copied(&self, redot: Redot) -> Self {
        let mut copy = Self {
            shown: self.shown.clone(),
            by_score: self.by_score.clone(),
            newest: redot.written.1,
            latest: self.latest.clone(),
            ..Self::new(self.kind)
        };
        if let Some(latest) = &mut copy.latest {
            latest.note(redot.written.0);
        }
        copy.shown.set_redot(redot);
        copy
    }

    /// Replaces a cleared collection by a copy. Keeps the dead contributions that the clear has left (rule 9).
    pub(crate) fn adopt(&mut self, copy: Self, origins: &Origins) {
        let left = std::mem::replace(self, copy);
        self.contributors.join(left.contributors);
        for row in left.rows() {
            self.change(row.name, origins, |cell| cell.counts = row.cell().counts);
        }
    }
}
