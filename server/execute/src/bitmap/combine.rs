//! BITOP: bitwise operations on strings. Shorter strings are padded with zeros.

use crate::argument::is;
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
}

impl BitOperation {
    fn parse(word: &[u8]) -> Result<Self, Refusal> {
        let words = [
            ("and", Self::And),
            ("or", Self::Or),
            ("xor", Self::Xor),
            ("not", Self::Not),
        ];
        let found = words.into_iter().find(|(name, _)| is(word, name));
        found.map(|(_, one)| one).ok_or(Refusal::Syntax)
    }

    /// Combines strings, of which the longest has `length` bytes.
    fn combine(self, strings: &[Cow<'_, [u8]>], length: usize) -> Vec<u8> {
        let mut result = Vec::with_capacity(length);
        result.extend_from_slice(&strings[0]);
        result.resize(length, 0);
        for other in &strings[1..] {
            let (shared, rest) = result.split_at_mut(other.len());
            let pairs = shared.iter_mut().zip(other.iter());
            match self {
                Self::And => {
                    pairs.for_each(|(one, other)| *one &= other);
                    rest.fill(0);
                }
                Self::Or => pairs.for_each(|(one, other)| *one |= other),
                Self::Xor | Self::Not => pairs.for_each(|(one, other)| *one ^= other),
            }
        }
        if self == Self::Not {
            for byte in &mut result {
                *byte = !*byte;
            }
        }
        result
    }
}

/// `BITOP AND | OR | XOR | NOT destkey key [key ...]`
pub(super) fn bitop(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let (target, sources) = (args[2], &args[3..]);
    let operation = BitOperation::parse(args[1])?;
    if operation == BitOperation::Not && sources.len() > 1 {
        return Err(Refusal::Message(
            "BITOP NOT must be called with a single source key.",
        ));
    }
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
