//! What a receiver gets of the source's merges, and how far its own full resync has followed the log.

use std::borrow::Cow;

use tandem_merge::DecodeError;
use tandem_merge::record::without_merge_step;
use tandem_proto::StoredDatabase;
use tandem_store::Lsn;
use tandem_store::database::Commit;

use super::receiver::Receiver;
use crate::session::view::View;

impl Receiver {
    /// Whether it is getting a full resync of this database.
    pub fn is_resyncing(&self, database: StoredDatabase) -> bool {
        self.progress(database, |it| it.is_filling()) == Some(true)
    }

    /// Whether its full resync of a database no longer needs the log before this LSN.
    pub fn has_passed_in_resync(&self, database: StoredDatabase, lsn: Lsn) -> bool {
        let has_passed = self.progress(database, |it| {
            it.is_filling()
                && it
                    .scan_lsn
                    .is_none_or(|start| lsn <= start.max(it.applied_lsn))
        });
        has_passed == Some(true)
    }

    /// Returns a record of the log as this receiver gets it.
    #[inline]
    pub(super) fn form_of<'r>(&self, record: &'r [u8]) -> Result<Cow<'r, [u8]>, DecodeError> {
        if self.repeats_merges {
            Ok(Cow::Borrowed(record))
        } else {
            without_merge_step(record)
        }
    }

    /// Whether the log brings it everything that it lacks.
    pub(super) fn can_continue(&self, view: &View, commit: &Commit) -> bool {
        let history = &commit.history;
        let after_merges = || history.can_serve(&commit.with_logged_merges(&view.vector()));
        view.reaches(&history.base) || (self.repeats_merges && after_merges())
    }
}
