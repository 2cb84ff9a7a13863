//! The packed children of an object or array that were removed, or have moved to a cell of their own.

use std::ops::Range;
use tandem_merge::Elements;
use tandem_merge::document::{BLOCK_CHILDREN, Part, split_number};

const WORD_BITS: usize = 64;

/// Iterates over the cells whose names begin with `start`.
pub(super) fn starting_with<'d, S: AsRef<[u8]>>(
    cells: &'d Elements<'d>,
    start: S,
) -> impl Iterator<Item = (&'d [u8], &'d [u8])> {
    let first = cells.count_before(start.as_ref());
    let rest = cells.range(first..usize::MAX);
    rest.take_while(move |(name, _)| name.starts_with(start.as_ref()))
}

#[derive(Debug)]
struct Block {
    number: usize,
    words: [u64; BLOCK_CHILDREN / WORD_BITS],
    /// Number of taken children in the blocks before it.
    earlier_count: usize,
}

impl Block {
    fn count_before(&self, index: usize) -> usize {
        let bits = (index - self.number * BLOCK_CHILDREN).min(BLOCK_CHILDREN);
        let (whole, rest) = self.words.split_at(bits / WORD_BITS);
        let partial = rest
            .first()
            .map(|word| word & !(u64::MAX << (bits % WORD_BITS)));
        let words = whole.iter().copied().chain(partial);
        self.earlier_count + words.map(u64::count_ones).sum::<u32>() as usize
    }
}

/// A set of indexes of packed children: the union of all concurrent bitmaps.
#[derive(Debug, Default)]
pub(super) struct Taken(Vec<Block>);

impl Taken {
    /// Reads the blocks that cover these indexes.
    pub(super) fn read(cells: &Elements<'_>, prefix: &[u8], indexes: Range<usize>) -> Self {
        let first = Part::Taken.numbered(prefix, indexes.start / BLOCK_CHILDREN);
        let part = &first[..=prefix.len()];
        let stored = cells.range(cells.count_before(&first)..usize::MAX);
        let bitmaps = stored.map_while(|(name, _)| split_number(name.strip_prefix(part)?));
        let mut taken = Self::default();
        for (number, bitmap) in bitmaps.take_while(|it| it.0 * BLOCK_CHILDREN < indexes.end) {
            taken.join(number, bitmap);
        }
        taken
    }

    fn join(&mut self, number: usize, bitmap: &[u8]) {
        let same = self.0.pop_if(|block| block.number == number);
        let mut block = same.unwrap_or_else(|| Block {
            number,
            words: [0; BLOCK_CHILDREN / WORD_BITS],
            earlier_count: self
                .0
                .last()
                .map_or(0, |last| last.count_before(usize::MAX)),
        });
        for (word, bytes) in block.words.iter_mut().zip(bitmap.chunks(8)) {
            let mut padded = [0; 8];
            padded[..bytes.len()].copy_from_slice(bytes);
            *word |= u64::from_le_bytes(padded);
        }
        self.0.push(block);
    }

    /// Returns the last block that begins at or before an index.
    fn block(&self, index: usize) -> Option<&Block> {
        let end = self
            .0
            .partition_point(|it| it.number <= index / BLOCK_CHILDREN);
        self.0[..end].last()
    }

    pub(super) fn contains(&self, index: usize) -> bool {
        self.block(index).is_some_and(|block| {
            let word = block.words[index % BLOCK_CHILDREN / WORD_BITS];
            block.number == index / BLOCK_CHILDREN && word & (1 << (index % WORD_BITS)) != 0
        })
    }

    /// Returns the number of children before an index that are not taken.
    pub(super) fn left_before(&self, index: usize) -> usize {
        index
            - self
                .block(index)
                .map_or(0, |block| block.count_before(index))
    }

    /// Returns the bitmap of a block with further indexes, without the zeros at its end.
    pub(super) fn bitmap_with(&self, number: usize, indexes: &[usize]) -> Vec<u8> {
        let block = self.0.iter().find(|block| block.number == number);
        let mut words = block.map_or_default(|block| block.words);
        for index in indexes {
            words[index % BLOCK_CHILDREN / WORD_BITS] |= 1 << (index % WORD_BITS);
        }
        let mut bitmap: Vec<_> = words.into_iter().flat_map(u64::to_le_bytes).collect();
        while bitmap.pop_if(|byte| *byte == 0).is_some() {}
        bitmap
    }
}

/// Whether one packed child is taken.
pub(super) fn is_taken(cells: &Elements<'_>, prefix: &[u8], index: usize) -> bool {
    Taken::read(cells, prefix, index..index + 1).contains(index)
}
