//! Tracks the peak of the bytes that all threads have allocated.

use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// The allocations of an isolated test.
pub(crate) struct Account {
    before: usize,
}

impl Account {
    /// Starts counting.
    pub(crate) fn open() -> Self {
        assert!(
            tandem_support::child::is_child(),
            "other tests would be counted"
        );
        let mut account = Self { before: 0 };
        account.begin();
        account
    }

    /// Resets the baseline to the current usage.
    pub(crate) fn begin(&mut self) {
        self.before = ALLOCATOR.current_usage();
        ALLOCATOR.reset_peak_usage();
    }

    /// Returns the peak usage above the baseline, in bytes.
    pub(crate) fn peak(&self) -> usize {
        ALLOCATOR.peak_usage().saturating_sub(self.before)
    }
}
