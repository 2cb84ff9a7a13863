//! Carries full resyncs from one connection to the next.
//!
//! ```text
//! source      FullQuery ─▶               ┌─▶ FullResumed ─▶ the remaining slices, and the missing records
//! receiver                 FullBookmark ─┴─▶ FullBegin, if there is none or the source cannot continue there
//! ```

use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;
use tandem_store::resync::Mode;

use super::error::ReceiveError;
use super::session::ReceiverSession;
use crate::clock::Now;
use crate::message::{FullMode, Message};
use crate::session::paused::{Paused, Premise};

impl Drop for ReceiverSession {
    fn drop(&mut self) {
        self.end_hearing();
        if !self.may_pause {
            return;
        }
        let databases = self.databases.values_mut();
        let all: Vec<Paused> = databases
            .filter_map(|it| it.full_resync.take()?.pause())
            .collect();
        // A database may have waited for hours while others were scanned.
        let moved_ms = all.iter().map(|it| it.moved_ms).max().unwrap_or(0);
        for mut paused in all {
            paused.moved_ms = moved_ms;
            self.endpoint.paused.keep(paused);
        }
    }
}

impl ReceiverSession {
    /// Gives up the paused resyncs that the log of this source replaces.
    pub(super) fn drop_needless_resyncs(&self, kind: LinkKind) {
        let databases = self.databases.iter();
        for (number, incoming) in databases.filter(|(_, it)| it.full_resync.is_none()) {
            let is_needless =
                |it: &Paused| kind == LinkKind::Replica || it.full.is_covered_by(&incoming.source);
            drop(self.endpoint.paused.take_if(*number, is_needless));
        }
    }

    /// Tells the source where a paused resync stands.
    pub(super) fn full_query(
        &mut self,
        database: StoredDatabase,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        let resync = self.full_resync(database)?;
        if resync.full.is_some() || resync.offered.is_some() {
            return Err(ReceiveError::Unexpected("a query within a full resync"));
        }
        let replaces = resync.mode != FullMode::Merge;
        let run = self.endpoint.run();
        let fits = |it: &Paused| {
            replaces == (it.full.mode() == Mode::Replace) && !it.is_outdated(run, now)
        };
        let offered = self.endpoint.paused.take_if(database, fits);
        let incoming = self.incoming(database)?;
        let premise = Premise::of(&incoming.database, run);
        let bookmark = offered
            .as_ref()
            .and_then(|it| it.full.bookmark(&incoming.map));
        let bookmark = &bookmark.unwrap_or_default();
        Message::FullBookmark { database, bookmark }.encode(out);
        let resync = self.full_resync(database)?;
        resync.offered = offered;
        resync.premise = Some(premise);
        Ok(())
    }

    /// Continues the resync that was offered.
    pub(super) fn full_resumed(&mut self, database: StoredDatabase) -> Result<(), ReceiveError> {
        let map = self.incoming(database)?.map.clone();
        let resync = self.full_resync(database)?;
        let Some(mut paused) = resync.offered.take() else {
            return Err(ReceiveError::Unexpected(
                "a continuation without a bookmark",
            ));
        };
        tracing::info!(
            database = database.0,
            bytes = paused.bytes,
            "full resync continues"
        );
        paused.full.resume(&map);
        let announced = paused.full.expected_bytes();
        let earlier = paused.full.chunk_bytes();
        resync.resume(paused);
        self.estimate.begin_scan(database, announced, earlier);
        self.update_status();
        Ok(())
    }
}
