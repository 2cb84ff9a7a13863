//! The steps of a feed during a full resync.

use super::{Feed, FeedError, Stage};
use crate::message::{FullMode, Message};
use crate::session::endpoint::{Endpoint, count};
use crate::session::source::receiver::Receiver;
use std::sync::Arc;
use tandem_store::log::LogReader;
use tandem_store::resync::Source;

impl Feed {
    /// Begins a full resync, or continues the one of the receiver's bookmark.
    pub(super) fn open_source(
        &mut self,
        mode: FullMode,
        endpoint: &Endpoint,
        receiver: &Receiver,
        out: &mut Vec<u8>,
    ) -> Result<Source, FeedError> {
        let database = self.database.number;
        let mut source = Source::begin(&self.database)?;
        // Origins are announced before the scanned objects that refer to them.
        self.announce(receiver, out)?;
        let bookmark = receiver.progress(database, |it| it.bookmark.take());
        if let Some(logged) = bookmark.flatten().and_then(|it| source.skip_to(&it)) {
            self.logged = logged;
            Message::FullResumed { database }.encode(out);
        } else {
            self.logged = source.history().vv.clone();
            let mut history = Vec::new();
            source.history().encode(&mut history);
            Message::FullBegin {
                database,
                mode,
                bytes: source.bytes(),
                history: &history,
            }
            .encode(out);
            count(&endpoint.served.full);
        }
        self.reader = LogReader::open(Arc::clone(&self.database.log), source.lsn())?;
        receiver.progress(database, |it| it.scan_lsn = Some(source.lsn()));
        Ok(source)
    }

    /// Appends new records and the next frames of the scan, and notices its end.
    pub(super) fn scan(&mut self, receiver: &Receiver, out: &mut Vec<u8>) -> Result<(), FeedError> {
        let is_due = matches!(&self.stage, Stage::Scan(it) if it.is_due(receiver));
        let mut is_log_sent = true;
        let before = out.len();
        if !is_due && self.can_send_log(receiver) {
            let limit = self.limit();
            self.records(receiver, limit, out)?;
            is_log_sent = self.reader.lsn() >= limit;
        }
        let Stage::Scan(scanning) = &mut self.stage else {
            unreachable!("outlines and slices are sent only during the scan");
        };
        // The log goes first, because it may be purged, while the scan can wait.
        if !is_log_sent {
            scanning.yield_to(out.len() - before);
            return Ok(());
        }
        let frames = scanning.next_frames(receiver)?;
        let is_done = scanning.is_done();
        if !frames.is_empty() {
            self.announce(receiver, out)?;
            out.extend_from_slice(&frames);
        }
        if is_done {
            let commit = self.database.commit();
            self.floor = self.database.last_record();
            self.stage = Stage::Scanned(commit.history.vv.clone());
        }
        Ok(())
    }
}
