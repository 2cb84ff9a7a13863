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

    /// Whether a write that changes nothing needs a record, so that it wins over a concurrent removal.
    #[inline]
    pub fn records_repeated_writes(self) -> bool {
        self.is_possible()
    }

    /// Whether `RENAME` and `COPY` may write a reference (rule 19). One that meets a concurrent write costs a full
    /// resync, but no data, which is acceptable once per failover.
    pub fn allows_references(self) -> bool {
        self != Self::Always
    }

    /// Whether a list without room for an insertion may be rewritten, which repeats or undoes concurrent changes. That
    /// takes hundreds of insertions at one place, and rarely meets a failover; the alternative is to refuse them.
    pub fn allows_renumbering(self) -> bool {
        self != Self::Always
    }

    /// Whether a JSON number may be overwritten if a counter would round its last digit differently from Redis.
    /// Clients see that digit all the time, but a concurrent increment only after a failover.
    pub fn allows_exact_floats(self) -> bool {
        self != Self::Always
    }

    /// Whether an increment may move the sums of earlier origins into its own (rule 9). They would survive a concurrent
    /// `SET` or `DEL` that had observed them.
    #[inline]
    pub fn allows_folding_sums(self) -> bool {
        !self.is_possible()
    }

    /// Whether one writer may fill a whole layer of a Bloom filter. The last additions of a failed primary raise the
    /// error rate only slightly, and none is lost.
    pub fn allows_full_layers(self) -> bool {
        self != Self::Always
    }

    /// Whether a writer numbers its stream entries, and keeps its own ids and positions (rule 17).
    #[inline]
    pub fn numbers_stream_entries(self) -> bool {
        self.is_possible()
    }

    /// Whether writers succeed each other, so that the earlier ones have stopped.
    pub fn has_successive_writers(self) -> bool {
        self != Self::Always
    }
}
