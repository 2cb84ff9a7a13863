//! The causal context of a record, which decides which dots an effect removes.

use crate::origin::{Dot, OriginIndex};
use crate::vv::VersionVector;

/// The records that the writer of a record had seen.
#[derive(Debug, Clone, Copy)]
pub enum Context<'a> {
    /// Covers every dot there is: a local write, or a receiver whose whole version vector the
    /// context covers. The blind, fast case.
    Everything,
    /// The context vector, with the origin's own past implicit.
    Of {
        /// Rows of all origins but the writer's own.
        vector: &'a VersionVector,
        /// The writer.
        origin: OriginIndex,
        /// The record's sequence: the writer had seen its own writes below it.
        before: u64,
    },
}

impl Context<'_> {
    /// Whether the writer had seen this write.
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

    /// Whether the writer had seen this write and all earlier ones of its origin.
    pub(crate) fn covers_upto(&self, dot: Dot) -> bool {
        let has_holes =
            matches!(self, Self::Of { vector, .. } if !vector.row(dot.origin).holes.is_empty());
        self.covers(dot) && !has_holes
    }
}
