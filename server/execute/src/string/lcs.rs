//! LCS: the longest common subsequence of two strings, as text, as length or as ranges.

use super::STRING_BYTES_MAX;
use crate::argument::{integer, is, keyword};
use crate::refusal::{Done, Refusal};
use std::ops::RangeInclusive;
use tandem_merge::{Draft, Kind};
use tandem_proto::Reply;

/// Options of LCS.
#[derive(Debug, Default)]
struct LcsOptions {
    wants_length: bool,
    wants_ranges: bool,
    has_lengths: bool,
    min: i64,
}

impl LcsOptions {
    fn parse(options: &[&[u8]]) -> Result<Self, Refusal> {
        let mut parsed = Self::default();
        let mut options = options.iter();
        while let Some(option) = options.next() {
            if is(option, "minmatchlen") {
                parsed.min = integer(options.next().ok_or(Refusal::Syntax)?)?;
                continue;
            }
            let known = [
                ("len", &mut parsed.wants_length),
                ("idx", &mut parsed.wants_ranges),
                ("withmatchlen", &mut parsed.has_lengths),
            ];
            *keyword(option, known).ok_or(Refusal::Syntax)? = true;
        }
        if parsed.wants_length && parsed.wants_ranges {
            let text = "If you want both the length and indexes, please just use IDX.";
            return Err(Refusal::Message(text));
        }
        Ok(parsed)
    }
}

/// Lengths of the longest common subsequences of all pairs of prefixes.
struct LcsTable<'s> {
    one: &'s [u8],
    two: &'s [u8],
    lengths: Vec<u32>,
}

impl<'s> LcsTable<'s> {
    fn new(one: &'s [u8], two: &'s [u8]) -> Result<Self, Refusal> {
        let width = two.len() + 1;
        let count = (one.len() + 1).saturating_mul(width);
        if count as u64 > STRING_BYTES_MAX / 4 {
            return Err(Refusal::Message(
                "Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
            ));
        }
        let mut lengths = vec![0; count];
        for (row, left) in one.iter().enumerate() {
            for (column, right) in two.iter().enumerate() {
                let at = row * width + column;
                lengths[at + width + 1] = if left == right {
                    lengths[at] + 1
                } else {
                    lengths[at + 1].max(lengths[at + width])
                };
            }
        }
        Ok(Self { one, two, lengths })
    }

    /// Returns the length for the prefixes of these lengths.
    fn length(&self, one: usize, two: usize) -> u32 {
        self.lengths[one * (self.two.len() + 1) + two]
    }

    /// Returns the index pairs of the common bytes, in reverse order.
    fn pairs(&self) -> Vec<(usize, usize)> {
        let mut pairs = Vec::new();
        let (mut one, mut two) = (self.one.len(), self.two.len());
        while one > 0 && two > 0 {
            if self.one[one - 1] == self.two[two - 1] {
                (one, two) = (one - 1, two - 1);
                pairs.push((one, two));
            } else if self.length(one - 1, two) > self.length(one, two - 1) {
                one -= 1;
            } else {
                two -= 1;
            }
        }
        pairs
    }
}

type Range = RangeInclusive<usize>;

/// Merges pairs that are adjacent in both strings into ranges.
fn ranges(pairs: &[(usize, usize)]) -> Vec<(Range, Range)> {
    let follow =
        |next: &(usize, usize), one: &(usize, usize)| next.0 == one.0 + 1 && next.1 == one.1 + 1;
    let groups = pairs.chunk_by(follow);
    let range = |group: &[(usize, usize)]| {
        let (last, first) = (group[0], group[group.len() - 1]);
        (first.0..=last.0, first.1..=last.1)
    };
    groups.map(range).collect()
}

/// `LCS key1 key2 [LEN] [IDX] [MINMATCHLEN len] [WITHMATCHLEN]`
pub(crate) fn lcs(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let is_other = |key: &&[u8]| draft.kind(key).is_some_and(|kind| kind != Kind::String);
    if args[1..3].iter().any(is_other) {
        let text = "The specified keys must contain string values";
        return Err(Refusal::Message(text));
    }
    let options = LcsOptions::parse(&args[3..])?;
    let string = |at: usize| draft.string(args[at]).unwrap_or_default();
    let (one, two) = (string(1), string(2));
    let table = LcsTable::new(&one, &two)?;
    let length = i64::from(table.length(one.len(), two.len()));
    if options.wants_length {
        reply.integer(length);
        return Ok(());
    }
    let pairs = table.pairs();
    if !options.wants_ranges {
        let common: Vec<u8> = pairs.iter().rev().map(|(at, _)| one[*at]).collect();
        reply.bulk(&common);
        return Ok(());
    }
    let mut ranges = ranges(&pairs);
    let count = |range: &Range| (range.end() - range.start() + 1) as i64;
    ranges.retain(|(range, _)| count(range) >= options.min);
    reply.map(2);
    reply.bulk(b"matches");
    reply.array(ranges.len());
    for (one, two) in &ranges {
        reply.array(2 + usize::from(options.has_lengths));
        for range in [one, two] {
            reply.array(2);
            reply.integer(*range.start() as i64);
            reply.integer(*range.end() as i64);
        }
        if options.has_lengths {
            reply.integer(count(one));
        }
    }
    reply.bulk(b"len");
    reply.integer(length);
    Ok(())
}
