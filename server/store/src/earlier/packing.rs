//! Decides whether JSON is written in the packed form, which release 0.1.0 would misread.
//!
//! ```text
//! Deferred ◀──▶ Allowed ── a command packs ──▶ Begun ◀── a database has the mark, in any state
//! ```
//!
//! After that, the first record of each database that writes JSON carries a [mark](Mark::PackedJson), from which all
//! copies of the database learn it.

use crate::mark::Mark;
use crossbeam_utils::atomic::AtomicCell;
use std::sync::Arc;
use tandem_merge::History;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    Deferred,
    #[default]
    Allowed,
    Begun,
}

/// The decision for all databases of a store.
#[derive(Debug, Clone, Default)]
pub struct Packing(Arc<AtomicCell<Stage>>);

impl Packing {
    /// Keeps commands from packing, unless they have begun.
    pub fn defer(&self) {
        _ = self.0.compare_exchange(Stage::Allowed, Stage::Deferred);
    }

    /// Undoes [`defer`](Self::defer).
    pub fn allow(&self) {
        _ = self.0.compare_exchange(Stage::Deferred, Stage::Allowed);
    }

    /// Whether commands write the form of release 0.1.0.
    pub fn is_deferred(&self) -> bool {
        self.0.load() == Stage::Deferred
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.0.load() == Stage::Begun
    }

    /// Notes that packing has begun, if a history says so.
    pub(crate) fn learn(&self, history: &History) {
        if Mark::PackedJson.is_in(history) {
            self.0.store(Stage::Begun);
        }
    }

    /// Begins to pack unless that is deferred. Returns whether a command on the database with this history may pack.
    pub(crate) fn begin(&self, history: &History) -> bool {
        if !self.has_begun() {
            self.learn(history);
            _ = self.0.compare_exchange(Stage::Allowed, Stage::Begun);
        }
        self.has_begun()
    }
}
