//! A summary of the patches of a string (merge-model.md, rule 18). When a partition ends, each change of the other
//! master meets all local patches, and reading them every time would take quadratic time.

use crate::collection::rows::Rows;
use crate::context::Context;
use crate::origin::Dot;
use crate::patch::Patch;

/// A string with its patches applied.
#[derive(Debug, Clone)]
pub(super) struct Text {
    pub(super) bytes: Vec<u8>,
    /// Built when concurrent changes meet many patches.
    pub(super) overlay: Option<Overlay>,
}

/// The bits that the patches of a string write, and the records that they come from.
#[derive(Debug, Clone, Default)]
pub(super) struct Overlay {
    /// The written bits. It has the length that the patches give to an empty string.
    mask: Vec<u8>,
    /// For each origin, a lower bound for its patches.
    oldest: Vec<Dot>,
}

impl Overlay {
    /// Summarises the patches. Returns `None` if one is unreadable, or depends on the value.
    pub(super) fn of(rows: &Rows) -> Option<Self> {
        let mut overlay = Self::default();
        let mut count = 0;
        for row in rows.iter() {
            count += 1;
            if row.name.is_empty() {
                continue;
            }
            for write in &row.cell().dots {
                overlay = overlay.with(Patch::decode(write.value)?, write.dot)?;
            }
        }
        (count == rows.len()).then_some(overlay)
    }

    /// Adds a patch. Returns `None` if it depends on the value.
    pub(super) fn with(mut self, patch: Patch<'_>, dot: Dot) -> Option<Self> {
        let bits = patch.bits()?;
        self.mask.resize(patch.length_after(self.mask.len()), 0);
        if matches!(patch, Patch::Write { .. }) {
            self.mask[bits.start / 8..bits.end / 8].fill(u8::MAX);
        } else {
            for bit in bits {
                self.mask[bit / 8] |= 0x80 >> (bit % 8);
            }
        }
        match self.oldest.iter_mut().find(|it| it.origin == dot.origin) {
            Some(oldest) => oldest.sequence = oldest.sequence.min(dot.sequence),
            None => self.oldest.push(dot),
        }
        Some(self)
    }

    /// Whether a context is known to cover none of the patches.
    pub(super) fn is_unseen_by(&self, context: Context<'_>) -> bool {
        matches!(context, Context::Of { vector, .. } if !vector.has_holes())
            && !self.oldest.iter().any(|dot| context.covers(*dot))
    }

    /// Whether a new patch changes no written bit of the patched `text`, so that its order does not matter.
    pub(super) fn agrees_with(&self, patch: Patch<'_>, text: &[u8]) -> bool {
        let Some(bits) = patch.bits() else {
            return false;
        };
        let end = bits.end.div_ceil(8).min(self.mask.len());
        let start = end.min(bits.start / 8);
        let mut window = text[start..end].to_vec();
        patch.paint(text.len(), start, &mut window);
        (start..end).all(|at| (window[at - start] ^ text[at]) & self.mask[at] == 0)
    }

    /// Whether the patched `text` contradicts a bit, or a whole byte, in which the `new` value differs from the `old` one.
    pub(super) fn undoes(&self, old: &[u8], new: &[u8], text: &[u8]) -> bool {
        let mut bytes = self.mask.iter().zip(text).zip(padded(old).zip(padded(new)));
        bytes.any(|((mask, shown), (old, new))| match *mask {
            u8::MAX => old != new && *shown != new,
            _ => mask & (old ^ new) & (shown ^ new) != 0,
        })
    }

    /// Returns a new value with the written bits of the patched `text`.
    pub(super) fn over(&self, value: &[u8], text: &[u8]) -> Vec<u8> {
        let mut result = value.to_vec();
        result.resize(value.len().max(self.mask.len()), 0);
        for ((byte, mask), shown) in result.iter_mut().zip(&self.mask).zip(text) {
            *byte = (*byte & !mask) | (shown & mask);
        }
        result
    }
}

fn padded(bytes: &[u8]) -> impl Iterator<Item = u8> {
    bytes.iter().copied().chain(std::iter::repeat(0))
}
