//! New dots for all elements of a tree, in constant time (merge-model.md, rule 19).
//!
//! The leaves keep their old dots. An element whose writes are all older than the copy is read as one write of the
//! record that made the copy.

use super::Rows;
use crate::cell::encode::{put_written, take_written};
use crate::cell::written::Written;
use crate::codec::{DecodeError, Reader};
use crate::collection::leaf::{Content, LeafRow};
use crate::origin::Dot;
use crate::vv::SparseVector;
use std::sync::Arc;

/// The record that copied a tree.
#[derive(Debug)]
pub(crate) struct Redot {
    pub(crate) written: Written,
    /// Covers all dots that the tree had at the time of the copy, and none that the record had not observed.
    pub(crate) seen: SparseVector,
}

impl Redot {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_written(out, self.written);
        self.seen.encode(out);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            written: take_written(reader, &Some)?,
            seen: SparseVector::decode(reader)?,
        })
    }

    fn replaces(&self, row: &LeafRow<'_>) -> bool {
        if let Content::Plain((dot, _)) = row.content {
            return self.seen.covers(dot);
        }
        let cell = row.cell();
        let added = cell.counts.iter().map(|(origin, entry)| Dot {
            origin: *origin,
            sequence: entry.sequence,
        });
        let mut dots = cell.dots.iter().map(|one| one.dot).chain(added);
        dots.all(|dot| self.seen.covers(dot))
    }
}

impl Rows {
    pub(crate) fn redot(&self) -> Option<&Redot> {
        self.redot.as_deref()
    }

    pub(crate) fn set_redot(&mut self, redot: Redot) {
        self.redot = Some(Arc::new(redot));
    }

    /// Whether a write is older than the copy, which has removed it. A replay must not store such a write, because it
    /// would be read as a copied element.
    #[inline]
    pub(crate) fn supersedes(&self, dot: Dot) -> bool {
        self.redot().is_some_and(|redot| redot.seen.covers(dot))
    }

    /// Returns an element with its effective dot. Every element that is read with its dot must pass through here.
    #[inline]
    pub(super) fn dotted<'a>(&self, mut row: LeafRow<'a>) -> LeafRow<'a> {
        if let Some(redot) = self.redot()
            && redot.replaces(&row)
        {
            row.content = Content::Plain(redot.written);
        }
        row
    }
}
