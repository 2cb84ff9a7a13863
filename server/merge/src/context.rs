//! The causal context of a record, which decides which dots an effect removes.

use crate::origin::{Dot, OriginIndex};
use crate::vv::VersionVector;

/// The records that the writer of a record had observed.
#[derive(Debug, Clone, Copy)]
pub enum Context<'a> {
    /// Covers every dot. This is the fast path for a local write, and for a record whose context covers the receiver's
    /// whole version vector.
    Everything,
    /// An explicit context. The writer's earlier records are implied.
    Of {
        /// Rows of all origins except the writer's.
        vector: &'a VersionVector,
        /// The writer.
        origin: OriginIndex,
        /// Sequence of the record. The writer had observed its own records below it.
        before: u64,
    },
}

impl Context<'_> {
    /// Whether the writer had observed this write.
    #[inline]
    pub fn covers(&self, dot: Dot) -> bool {
        match self {
            Self::Everything => true,
            Self::Of {
                vector,
                origin,
                before,
            } => {
                if dot.origin == *origin {
                    dot.sequence < *before
                } else {
                    vector.covers(dot)
                }
            }
        }
    }

    /// Whether the writer had observed this write and all earlier ones of the same origin.
    pub(crate) fn covers_prefix(&self, dot: Dot) -> bool {
        let has_holes =
            matches!(self, Self::Of { vector, .. } if !vector.row(dot.origin).holes.is_empty());
        self.covers(dot) && !has_holes
    }
}
