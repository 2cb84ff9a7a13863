//! Whether a write can meet a concurrent one. Every shortcut that is right only for a single writer asks this type.

/// The concurrent writes that a writer has to expect.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Concurrency {
    /// None: the instance is alone, or leads a quorum, which discards what a failed leader has not committed. The data
    /// can still be merged with an unrelated data set later.
    #[default]
    Excluded,
    /// Those of another primary of the same group. In Async mode, a failed primary returns with its last writes.
    AfterFailover,
    /// Those of other masters, at any time.
    Always,
}

impl Concurrency {
    /// Whether another writer may change the same data without having observed this write.
    #[inline]
    pub fn is_possible(self) -> bool {
        self != Self::Excluded
    }
}
