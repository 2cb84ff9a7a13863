//! The states of a database that is a partition of a sharded cluster.

use std::sync::atomic::{AtomicU8, AtomicU64};

/// The role of a database on an instance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Residence {
    /// The use of the database.
    pub tenancy: Tenancy,
    /// Changes the incarnation of the local origin in this database. Each stay of a partition has another value, so a
    /// writer never continues an origin whose records it has discarded (merge-model.md, rule 8).
    pub stay: u64,
}

/// The uses of a database. Each allows less than the one before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Tenancy {
    /// A primary writes to it.
    #[default]
    Open,
    /// A primary writes only heartbeats.
    Closing,
    /// It receives and sends records, and no client sees it.
    Visiting,
    /// The store does not list it, and its data is garbage.
    Absent,
}

/// The residence of an open database. It changes under the commit lock.
#[derive(Debug, Default)]
pub(crate) struct SharedResidence {
    pub(crate) tenancy: AtomicU8,
    pub(crate) stay: AtomicU64,
}
