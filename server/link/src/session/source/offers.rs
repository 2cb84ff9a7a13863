//! The chunks of a full resync whose outlines were sent, until the receiver has asked for what it lacks of them.

use std::collections::VecDeque;

use tandem_store::resync::{OUTLINES_MAX, Offer};

/// Size of the chunks that both sides hold meanwhile. At a round trip of 80 ms, it allows 100 MB/s.
const WINDOW_BYTES: usize = 8 << 20;

/// Offers in the order of their outlines, which is also that of the requests.
#[derive(Debug, Default)]
pub(super) struct Offers {
    open: VecDeque<Offer>,
    is_scanned: bool,
}

impl Offers {
    /// Whether the scan may produce another chunk.
    pub(super) fn wants_more(&self) -> bool {
        let bytes: usize = self.open.iter().map(Offer::bytes).sum();
        !self.is_scanned && self.open.len() < OUTLINES_MAX && bytes < WINDOW_BYTES
    }

    pub(super) fn push(&mut self, offer: Offer) {
        assert!(
            self.wants_more(),
            "an outline is sent only within the window"
        );
        self.open.push_back(offer);
    }

    pub(super) fn take_first(&mut self) -> Option<Offer> {
        self.open.pop_front()
    }

    /// Notes that no chunk follows.
    pub(super) fn end_scan(&mut self) {
        self.is_scanned = true;
    }

    /// Whether all chunks were sent.
    pub(super) fn is_done(&self) -> bool {
        self.is_scanned && self.open.is_empty()
    }
}
