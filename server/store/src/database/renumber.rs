//! Keeps the [numbering](crate::numbering) of the store and the history of one database in step.

use super::{Commit, Database};
use crate::mark::Mark;
use crate::numbering::Numberings;
use std::sync::Arc;
use tandem_merge::Origin;

impl Database {
    /// Makes the database share the numbering of a store.
    pub(crate) fn join(&self, numberings: &Arc<Numberings>) {
        let mut commit = self.commit();
        commit.numberings = Arc::clone(numberings);
        self.note_numbering(&mut commit);
    }

    /// Puts the numbering of the history into effect if it is the newest. Must precede the release of the stripes.
    pub(crate) fn note_numbering(&self, commit: &mut Commit) {
        commit.numberings.note(self.number, &mut commit.history);
        commit.numbered_at = 0;
    }

    /// Reports a change of the numbering. The caller must hold no stripe.
    pub(crate) fn announce_numbering(&self) {
        let numberings = Arc::clone(&self.commit().numberings);
        numberings.announce();
    }

    /// Returns `closes` with the current numbering if the next local record has to carry it.
    #[inline]
    pub(super) fn with_numbering(
        &self,
        commit: &mut Commit,
        closes: &[Origin],
    ) -> Option<Vec<Origin>> {
        let version = commit.numberings.version();
        if std::mem::replace(&mut commit.numbered_at, version) == version {
            return None;
        }
        let missing = commit.numberings.missing_in(self.number)?;
        let marks = missing.marks().map(Mark::encode);
        Some(closes.iter().copied().chain(marks).collect())
    }
}
