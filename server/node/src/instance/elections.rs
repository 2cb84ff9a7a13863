//! The state that the elector's task shares with the rest of the instance.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use tandem_link::election::Report;
use tandem_lock::{Mutex, order};
use tokio::sync::Notify;

/// The inputs of the elector that other threads provide, and its latest report.
#[derive(Debug, Default)]
pub(crate) struct Elections {
    pub(crate) report: Mutex<Report, order::Innermost>,
    /// Notified when the elector should not wait for its next tick.
    pub(crate) news: Notify,
    /// Whether the instance has given up its role for a reason that an election would not remove.
    pub(crate) is_barred: AtomicBool,
    /// Number of elections for which this process has stood, and that it has won.
    pub(crate) stood: AtomicU64,
    pub(crate) won: AtomicU64,
    /// Increases once a second for each I/O thread that runs.
    pulses: AtomicU64,
    promotions: AtomicUsize,
}

/// Marks a candidacy, or the departure of a primary, as running. The elector does not stand until it is dropped.
#[derive(Debug)]
pub(crate) struct Promoting<'e>(&'e Elections);

impl Drop for Promoting<'_> {
    fn drop(&mut self) {
        self.0.promotions.fetch_sub(1, SeqCst);
        self.0.news.notify_one();
    }
}

impl Elections {
    pub(crate) fn begin_promotion(&self) -> Promoting<'_> {
        self.promotions.fetch_add(1, SeqCst);
        Promoting(self)
    }

    pub(crate) fn is_promoting(&self) -> bool {
        self.promotions.load(SeqCst) > 0
    }

    /// Notes that an I/O thread runs.
    pub(crate) fn pulse(&self) {
        self.pulses.fetch_add(1, Relaxed);
    }

    pub(crate) fn pulses(&self) -> u64 {
        self.pulses.load(Relaxed)
    }
}
