//! Turns the scan of a full resync into outlines and slices.

use tandem_proto::StoredDatabase;
use tandem_store::StoreError;
use tandem_store::resync::{Chunk, Offer};

use super::offers::Offers;
use super::receiver::Receiver;
use super::settings::{BatchSizes, Scan, Scanned};
use crate::message::Message;
use crate::session::endpoint::Permit;

/// While the log is behind, it sends this many times as much as the scan. Writers that `max-site-lag` slows to the rate
/// of the link would otherwise stop the scan.
const LOG_SHARE: usize = 3;

/// The scan of one database for one receiver.
pub(super) struct Scanning {
    database: StoredDatabase,
    scan: Box<dyn Scan>,
    offers: Offers,
    sizes: BatchSizes,
    /// Bytes that it may send ahead of the log. A large slice leaves a debt.
    credit_bytes: isize,
    /// Released at the end of the scan, not of the full resync, because a receiver may need the scans of all databases
    /// before it can switch any.
    _permit: Permit,
}

impl Scanning {
    pub(super) fn new(
        database: StoredDatabase,
        scan: Box<dyn Scan>,
        sizes: BatchSizes,
        permit: Permit,
    ) -> Self {
        Self {
            database,
            scan,
            offers: Offers::default(),
            sizes,
            credit_bytes: 0,
            _permit: permit,
        }
    }

    /// Whether [`next_frames`](Self::next_frames) has work.
    pub(super) fn is_ready(&self, receiver: &Receiver) -> bool {
        self.offers.wants_more()
            || receiver.progress(self.database, |it| !it.requests.is_empty()) == Some(true)
    }

    /// Notes that this many bytes of log were sent in its place.
    pub(super) fn yield_to(&mut self, log_bytes: usize) {
        let credit = self
            .credit_bytes
            .saturating_add_unsigned(log_bytes / LOG_SHARE);
        self.credit_bytes = credit.min(self.sizes.bytes.cast_signed());
    }

    /// Whether it goes before the log.
    pub(super) fn is_due(&self, receiver: &Receiver) -> bool {
        self.credit_bytes > 0 && self.is_ready(receiver)
    }

    /// Whether all slices were sent.
    pub(super) fn is_done(&self) -> bool {
        self.offers.is_done()
    }

    /// Returns the next outline and the next slice, as far as they are due. They may refer to new origins.
    pub(super) fn next_frames(&mut self, receiver: &Receiver) -> Result<Vec<u8>, StoreError> {
        let mut out = Vec::new();
        let request = receiver.progress(self.database, |it| it.requests.pop_front());
        // Outlines do not wait for the slices that are due, so that the window stays full.
        if self.offers.wants_more() {
            match self.scan.next()? {
                Scanned::NotYet => {}
                Scanned::Chunk(chunk, packed) if receiver.compares => {
                    self.put_outline(Offer::new(chunk, packed), receiver, &mut out);
                }
                Scanned::Chunk(chunk, packed) => self.put_slice(chunk, packed, &mut out),
                Scanned::End => self.offers.end_scan(),
            }
        }
        if let Some(request) = request.flatten() {
            let offer = self.offers.take_first();
            let (chunk, answer) = offer.expect("each request has an outline").answer(&request);
            self.put_slice(chunk, answer, &mut out);
        }
        if out.is_empty() {
            // The log must not wait for a slow scan.
            self.credit_bytes = self.credit_bytes.min(0);
        } else if self.credit_bytes > 0 {
            self.credit_bytes = self.credit_bytes.saturating_sub_unsigned(out.len());
        }
        Ok(out)
    }

    fn put_outline(&mut self, offer: Offer, receiver: &Receiver, out: &mut Vec<u8>) {
        let database = self.database;
        let outline = &offer.outline();
        receiver.progress(database, |progress| progress.open_outlines += 1);
        Message::FullOutline { database, outline }.encode(out);
        self.offers.push(offer);
    }

    fn put_slice(&mut self, chunk: Chunk, packed: Vec<u8>, out: &mut Vec<u8>) {
        self.sizes.encode_chunk(self.database, chunk, &packed, out);
        self.scan.recycle(packed);
    }
}
