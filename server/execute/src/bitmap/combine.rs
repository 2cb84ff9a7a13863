//! BITOP: bitwise operations on strings. Shorter strings are padded with zeros.

use crate::argument::keyword;
use crate::refusal::{Done, Refusal};
use crate::string::string_at;
use std::borrow::Cow;
use tandem_merge::{Draft, NEVER};
use tandem_proto::Reply;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BitOperation {
    And,
    Or,
    Xor,
    Not,
    /// Bits of the first string that no other has.
    Diff,
    /// Bits of the other strings that the first lacks.
    Diff1,
    /// Bits of the first string that another has too.
    AndOr,
    /// Bits that exactly one string has.
    One,
}

impl BitOperation {
    fn parse(word: &[u8]) -> Result<Self, Refusal> {
        let words = [
            ("and", Self::And),
            ("or", Self::Or),
            ("xor", Self::Xor),
            ("not", Self::Not),
            ("diff", Self::Diff),
            ("diff1", Self::Diff1),
            ("andor", Self::AndOr),
            ("one", Self::One),
        ];
        keyword(word, words).ok_or(Refusal::Syntax)
    }

    /// Fails unless the operation takes `count` strings.
    fn admit(self, count: usize) -> Done {
        let too_few = |name| Refusal::For(name, "must be called with at least two source keys.");
        match (self, count) {
            (Self::Not, 2..) => Err(Refusal::Message(
                "BITOP NOT must be called with a single source key.",
            )),
            (Self::Diff, 1) => Err(too_few("BITOP DIFF")),
            (Self::Diff1, 1) => Err(too_few("BITOP DIFF1")),
            (Self::AndOr, 1) => Err(too_few("BITOP ANDOR")),
            _ => Ok(()),
        }
    }

    /// Combines strings, of which the longest has `length` bytes.
    fn combine(self, strings: &[Cow<'_, [u8]>], length: usize) -> Vec<u8> {
        let (first, others) = strings.split_at(1);
        let any = |strings| fold(vec![0; length], strings, |one, other| one | other);
        match self {
            Self::And => fold(any(first), others, |one, other| one & other),
            Self::Or => any(strings),
            Self::Xor => fold(any(first), others, |one, other| one ^ other),
            Self::Not => first[0].iter().map(|byte| !byte).collect(),
            Self::Diff => fold(any(first), others, |first, other| first & !other),
            Self::Diff1 => fold(any(others), first, |others, first| others & !first),
            Self::AndOr => fold(any(others), first, |others, first| others & first),
            Self::One => {
                let (mut once, mut seen) = (vec![0; length], vec![0; length]);
                for string in strings {
                    for ((once, seen), byte) in once.iter_mut().zip(&mut seen).zip(string.iter()) {
                        *once = (*once & !byte) | (byte & !*seen);
                        *seen |= byte;
                    }
                }
                once
            }
        }
    }
}

/// Joins each byte of `result` with that of each string in turn. No string is longer than `result`.
fn fold(mut result: Vec<u8>, strings: &[Cow<'_, [u8]>], join: impl Fn(u8, u8) -> u8) -> Vec<u8> {
    for string in strings {
        let (shared, rest) = result.split_at_mut(string.len());
        for (one, other) in shared.iter_mut().zip(string.iter()) {
            *one = join(*one, *other);
        }
        for one in rest {
            *one = join(*one, 0);
        }
    }
    result
}

/// `BITOP AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE destkey key [key ...]`
pub(super) fn bitop(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let (target, sources) = (args[2], &args[3..]);
    let operation = BitOperation::parse(args[1])?;
    operation.admit(sources.len())?;
    let strings = sources.iter().map(|key| string_at(draft, key));
    let strings = strings.map(|found| found.map(Option::unwrap_or_default));
    let strings = strings.collect::<Result<Vec<_>, _>>()?;
    let length = strings.iter().map(|one| one.len()).max().unwrap_or(0);
    draft.admit(target, length)?;
    let result = operation.combine(&strings, length);
    drop(strings);
    if result.is_empty() {
        draft.delete(target);
    } else {
        draft.set(target, &result, NEVER);
    }
    reply.integer(length as i64);
    Ok(())
}
