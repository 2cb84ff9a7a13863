//! Flow control: the bytes that were sent to a receiver and not acknowledged yet. The limit bounds
//! the memory for a slow receiver and keeps a distant one busy.

use std::collections::VecDeque;
use tandem_store::Lsn;

/// The window of one receiver and database.
///
/// # Invariants
///
/// - `bytes` is the total size of the batches in `sent`, whose LSNs are strictly increasing.
/// - A batch begins only while the window is open, so `bytes` exceeds `bytes_max` by less than one batch.
/// - An ack releases only batches that were sent, whatever LSN it names.
#[derive(Debug, Clone)]
pub struct Window {
    bytes_max: u64,
    bytes: u64,
    /// Batches in flight in ascending order: LSN after the batch, size in bytes.
    sent: VecDeque<(Lsn, u64)>,
}

impl Window {
    /// Creates a window of `bytes_max` bytes. One batch is always allowed.
    pub fn new(bytes_max: u64) -> Self {
        Self {
            bytes_max,
            bytes: 0,
            sent: VecDeque::new(),
        }
    }

    /// Whether another batch may be sent.
    pub fn is_open(&self) -> bool {
        self.sent.is_empty() || self.bytes < self.bytes_max
    }

    /// Notes a batch that ends at `lsn`.
    pub fn sent(&mut self, lsn: Lsn, bytes: u64) {
        debug_assert!(
            self.is_open(),
            "a batch must not be sent into a full window"
        );
        self.sent_rest(lsn, bytes);
    }

    /// Notes the last record of a batch, which has waited for the other parts of its joint write.
    pub fn sent_rest(&mut self, lsn: Lsn, bytes: u64) {
        debug_assert!(
            self.sent.back().is_none_or(|(last, _)| *last < lsn),
            "batches must be sent in log order"
        );
        self.bytes += bytes;
        self.sent.push_back((lsn, bytes));
    }

    /// Notes that everything up to `lsn` is applied. Returns whether this has opened the window.
    pub fn acknowledged(&mut self, lsn: Lsn) -> bool {
        let was_open = self.is_open();
        while let Some((_, bytes)) = self.sent.pop_front_if(|(end, _)| *end <= lsn) {
            self.bytes -= bytes;
        }
        debug_assert!(
            !self.sent.is_empty() || self.bytes == 0,
            "an empty window must have no bytes in flight"
        );
        !was_open && self.is_open()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closes_at_its_bound_and_opens_by_acks() {
        let mut window = Window::new(1_000);
        window.sent(Lsn(100), 500);
        assert!(window.is_open());
        window.sent(Lsn(200), 500);
        assert!(!window.is_open(), "the window is full");
        assert!(
            !window.acknowledged(Lsn(99)),
            "no batch is fully acknowledged"
        );
        assert!(window.acknowledged(Lsn(100)));
        window.sent(Lsn(300), 950);
        assert!(!window.is_open());
        assert!(window.acknowledged(Lsn(300)));
    }

    #[test]
    fn one_batch_fits_however_large() {
        let mut window = Window::new(1);
        assert!(window.is_open());
        window.sent(Lsn(5), 100);
        assert!(!window.is_open());
        assert!(window.acknowledged(Lsn::MAX));
    }

    #[test]
    fn an_ack_of_an_open_window_opens_nothing() {
        let mut window = Window::new(10);
        window.sent(Lsn(5), 1);
        assert!(!window.acknowledged(Lsn(5)));
    }
}
