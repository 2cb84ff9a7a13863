//! Converts elements and leaves to and from [`Slots`].

use super::slots::{HEAD, Slots, VARIES, expected_counter, read_write};
use super::{Content, Encoded, Leaf, LeafBuilder, LeafRow, SLOTTED, count_byte};
use crate::cell::written::Written;
use crate::codec::zigzag;
use std::sync::Arc;

/// Minimum number of elements for which the conversion pays off.
const ROWS_MIN: usize = 8;
/// Maximum padding of a slot, in bytes.
const PADDING_MAX: usize = 12;

impl<'a> Slots<'a> {
    #[inline]
    pub(super) fn row(self, index: usize) -> LeafRow<'a> {
        let [differences, name, value] = self.parts(index);
        LeafRow {
            name,
            value,
            content: Content::Plain(read_write(differences, self.base())),
        }
    }

    /// Encodes an element, if it fits a slot of this leaf.
    pub(super) fn encode<'r>(self, row: &LeafRow<'r>) -> Option<Encoded<'r>> {
        let mut slot = unpadded(row, [self.0[3], self.0[4]], self.base())?;
        let padding = usize::from(self.0[2]).checked_sub(slot.size())?;
        slot.head_len += padding;
        (padding <= PADDING_MAX).then_some(slot)
    }
}

/// Encodes an element, unless it has concurrent writes or conflicts with the `lengths` of the leaf.
#[inline]
fn unpadded<'r>(row: &LeafRow<'r>, lengths: [u8; 2], base: Written) -> Option<Encoded<'r>> {
    let Content::Plain((dot, stamp)) = row.content else {
        return None;
    };
    let mut slot = Encoded {
        head: [0; _],
        head_len: 0,
        rest: [row.name, row.value, &[]],
    };
    for (common, part) in lengths.into_iter().zip([row.name, row.value]) {
        let length = u8::try_from(part.len()).ok()?;
        if common == VARIES {
            slot.head[slot.head_len] = length;
            slot.head_len += 1;
        } else if common != length {
            return None;
        }
    }
    let sequence = dot.sequence.wrapping_sub(base.0.sequence);
    let ms = (stamp >> 16).wrapping_sub(base.1 >> 16);
    let counter = (stamp as u16).wrapping_sub(expected_counter(base, sequence, ms));
    let origin = dot.origin.0 ^ base.0.origin.0;
    let mut differences = &[
        sequence as i64,
        (counter as i16).into(),
        ms as i64,
        origin.into(),
    ][..];
    while let [rest @ .., 0] = differences {
        differences = rest;
    }
    for difference in differences {
        slot.put_varint(zigzag(*difference));
    }
    Some(slot)
}

impl Leaf<'_> {
    /// Converts a leaf to slots with the same base, if that makes it smaller.
    pub(crate) fn to_slots(self) -> Option<Vec<u8>> {
        if self.slots().is_some() || self.len < ROWS_MIN {
            return None;
        }
        // Rejects most unsuitable leaves without decoding an element.
        let size = |index| self.byte_range(index..index + 1).len();
        if (1..self.len).any(|index| size(index).abs_diff(size(0)) > PADDING_MAX) {
            return None;
        }
        let base @ (dot, stamp) = self.base();
        let origin = u16::try_from(dot.origin.0).ok()?;
        let rows: Vec<_> = (0..self.len).map(|index| self.row(index)).collect();
        let lengths = [
            uniform_length(rows.iter().map(|row| row.name)),
            uniform_length(rows.iter().map(|row| row.value)),
        ];
        let mut slot_size = 0;
        for row in &rows {
            slot_size = slot_size.max(unpadded(row, lengths, base)?.size());
            if HEAD + slot_size * self.len >= self.used().len() {
                return None;
            }
        }
        let [sequence @ .., 0, 0, 0] = dot.sequence.to_le_bytes() else {
            return None;
        };
        let mut out = Vec::with_capacity(HEAD + slot_size * self.len);
        out.extend([SLOTTED, count_byte(self.len), u8::try_from(slot_size).ok()?]);
        out.extend(lengths);
        out.extend(origin.to_le_bytes());
        out.extend(sequence);
        out.extend(stamp.to_le_bytes());
        for row in &rows {
            for part in Slots(&out).encode(row)?.parts() {
                out.extend_from_slice(part);
            }
        }
        Some(out)
    }

    /// Converts a leaf with slots to the ordinary form with the same base. Returns `None` if it has that form.
    pub(crate) fn without_slots(self) -> Option<Arc<[u8]>> {
        let mut builder = LeafBuilder {
            base: Some(self.slots()?.base()),
            ..LeafBuilder::default()
        };
        for index in 0..self.len {
            builder.push(0, &self.row(index));
        }
        Some(builder.finish(false))
    }
}

/// Returns the length that all parts have, or [`VARIES`].
fn uniform_length<'a>(mut parts: impl Iterator<Item = &'a [u8]>) -> u8 {
    let first = parts.next().map_or(0, <[u8]>::len);
    match u8::try_from(first) {
        Ok(length) if parts.all(|part| part.len() == first) => length,
        _ => VARIES,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collection::order::Target;
    use crate::origin::{Dot, OriginIndex};
    use fastrand::Rng;

    type Sample = (Vec<u8>, Vec<u8>, Written);

    fn row((name, value, written): &Sample) -> LeafRow<'_> {
        let content = Content::Plain(*written);
        LeafRow {
            name,
            value,
            content,
        }
    }

    fn elements(bytes: &[u8]) -> Vec<Sample> {
        let leaf = Leaf::new(bytes);
        let element = |index| {
            let row = leaf.row(index);
            assert_eq!(leaf.name(index), row.name);
            let written = row.cell().as_plain().unwrap();
            (row.name.to_vec(), row.value.to_vec(), written)
        };
        (0..leaf.len()).map(element).collect()
    }

    /// Returns a source of elements whose lengths and writes vary by a random degree.
    fn generator(mut random: Rng) -> impl FnMut() -> Sample {
        let lengths = [(); 2].map(|()| {
            let least = random.choice([0, 0, 6, 20, 125, 254]).unwrap();
            least..=least + random.choice([0, 0, 1, 5]).unwrap()
        });
        let numbers = [17, 41, 64].map(|bits| {
            let spread = random.choice([0, 0, 3, 500, 1 << 24, u64::MAX]).unwrap();
            (random.u64(..) >> (64 - bits), spread)
        });
        move || {
            let [name, value] = lengths
                .clone()
                .map(|range| (0..random.usize(range)).map(|_| random.u8(..)).collect());
            let [origin, sequence, stamp] =
                numbers.map(|(least, spread)| least.wrapping_add(random.u64(..=spread)));
            let origin = OriginIndex(origin as u32);
            (name, value, (Dot { origin, sequence }, stamp))
        }
    }

    #[test]
    fn slots_keep_their_elements_through_conversions_and_changes() {
        let mut converted = 0;
        for seed in 0..5000 {
            let mut random = Rng::with_seed(seed);
            let mut next = generator(random.fork());
            let mut model: Vec<_> = (0..random.usize(8..30)).map(|_| next()).collect();
            let mut builder = LeafBuilder::default();
            for element in &model {
                builder.push(0, &row(element));
            }
            let ordinary = builder.finish(false);
            let Some(mut leaf) = Leaf::new(&ordinary).to_slots().map(Arc::<[u8]>::from) else {
                continue;
            };
            converted += 1;
            assert!(leaf.len() < ordinary.len(), "seed {seed}");
            assert_eq!(
                Leaf::new(&leaf).without_slots(),
                Some(ordinary),
                "seed {seed}"
            );
            for _ in 0..30 {
                let at = random.usize(..=model.len());
                let range = at..model.len().min(at + random.usize(..2));
                let new = random.bool().then(&mut next);
                let new_row = new.as_ref().map(row);
                Leaf::splice(
                    &mut leaf,
                    range.clone(),
                    &Target::named(&[]),
                    new_row.as_ref(),
                );
                model.splice(range, new);
                assert_eq!(elements(&leaf), model, "seed {seed}");
            }
        }
        assert!(converted > 200, "{converted}");
    }
}
