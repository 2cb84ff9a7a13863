//! Pieces: the parts of tables that a tree still uses.
//!
//! A step of compaction replaces a range of keys. A table that reaches beyond the range is not rewritten, but *trimmed*:
//! the tree keeps its pieces on either side, and removes the file with the last one.

use std::ops::Range;
use std::sync::Arc;

use lsm_tree::{Result, Slice};

use super::guide::Guide;
use super::list::{Bounds, Listed};

/// Returns the lowest key above this one.
pub(super) fn successor(key: &[u8]) -> Slice {
    [key, &[0]].concat().into()
}

/// The rows of a table within a range of keys.
#[derive(Clone)]
pub(super) struct Piece {
    pub(super) guide: Arc<Guide>,
    pub(super) keys: Range<Slice>,
    /// The positions in the file of the blocks that contain the two ends of `keys`.
    pub(super) offsets: Range<u64>,
}

impl Piece {
    pub(super) fn whole(guide: Arc<Guide>) -> Self {
        Self {
            keys: guide.first_key().clone()..successor(guide.last_key()),
            offsets: 0..guide.bytes(),
            guide,
        }
    }

    pub(super) fn from_list(guide: Arc<Guide>, bounds: Option<Bounds>) -> Self {
        match bounds {
            None => Self::whole(guide),
            Some(Bounds { keys, offsets }) => Self {
                guide,
                keys,
                offsets,
            },
        }
    }

    pub(super) fn entry(&self) -> Listed {
        let is_trimmed =
            self.keys.start > *self.guide.first_key() || self.keys.end <= *self.guide.last_key();
        Listed {
            id: self.guide.table.id(),
            checksum: self.guide.table.checksum(),
            bounds: is_trimmed.then(|| Bounds {
                keys: self.keys.clone(),
                offsets: self.offsets.clone(),
            }),
        }
    }

    /// Returns the size of its rows on disk, to within a block.
    pub(super) fn bytes(&self) -> u64 {
        self.offsets.end - self.offsets.start
    }

    /// Returns the part below a key. Reads the index if the key lies within the piece.
    pub(super) fn below(&self, key: &Slice) -> Result<Option<Self>> {
        if *key <= self.keys.start {
            return Ok(None);
        }
        let mut part = self.clone();
        if *key < self.keys.end {
            part.keys.end = key.clone();
            part.offsets.end = self.guide.offset_of(key)?;
        }
        Ok(Some(part))
    }

    /// Returns the part from a key on. Reads the index if the key lies within the piece.
    pub(super) fn starting_at(&self, key: &Slice) -> Result<Option<Self>> {
        if *key >= self.keys.end {
            return Ok(None);
        }
        let mut part = self.clone();
        if *key > self.keys.start {
            part.keys.start = key.clone();
            part.offsets.start = self.guide.offset_of(key)?;
        }
        Ok(Some(part))
    }
}
