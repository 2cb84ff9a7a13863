//! BITFIELD: integers of 1 to 64 bits anywhere in a string.

use super::position;
use crate::argument::{integer, is, keyword};
use crate::refusal::{Done, Refusal};
use crate::string::length_at;
use tandem_merge::{Draft, Patch};
use tandem_proto::{Reply, number};

/// Number of bytes that contain any field, whatever its bit offset in the first byte.
const WINDOW_BYTES: usize = 16;
const WINDOW_BITS: u32 = 128;

/// Handling of a number that does not fit.
#[derive(Debug, Clone, Copy)]
enum Overflow {
    /// The highest bits are dropped.
    Wrap,
    /// The number is clamped to the range of the field.
    Saturate,
    /// Nothing is written.
    Fail,
}

impl Overflow {
    fn parse(word: &[u8]) -> Result<Self, Refusal> {
        let words = [
            ("wrap", Self::Wrap),
            ("sat", Self::Saturate),
            ("fail", Self::Fail),
        ];
        let refusal = Refusal::Message("Invalid OVERFLOW type specified");
        keyword(word, words).ok_or(refusal)
    }
}

/// Offset and encoding of an integer in a string.
#[derive(Debug, Clone, Copy)]
struct Field {
    is_signed: bool,
    bits: u32,
    /// Offset of the most significant bit.
    offset: u64,
}

impl Field {
    fn parse(encoding: &[u8], offset: &[u8]) -> Result<Self, Refusal> {
        let (is_signed, digits, bits_max) = match encoding {
            [b'i', digits @ ..] => (true, digits, 64),
            [b'u', digits @ ..] => (false, digits, 63),
            _ => (false, &[][..], 0),
        };
        let bits = number::parse_i64(digits).filter(|bits| (1..=bits_max).contains(bits));
        let bits = bits.ok_or(Refusal::Message(
            "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
        ))?;
        // `#2` is the third field of this size.
        let offset = match offset {
            [b'#', index @ ..] => {
                number::parse_i64(index).and_then(|index| index.checked_mul(bits))
            }
            offset => number::parse_i64(offset),
        };
        Ok(Self {
            is_signed,
            bits: bits as u32,
            offset: position(offset)?,
        })
    }

    fn read(self, draft: &Draft<'_>, key: &[u8]) -> i64 {
        let first = self.offset as usize / 8;
        let window = draft.substring(key, first..first + WINDOW_BYTES);
        let top = window.try_into().map_or(0, u128::from_be_bytes) << (self.offset % 8);
        self.wrap((top >> (WINDOW_BITS - self.bits)) as i128)
    }

    /// Returns the patch that writes a number, which must fit the field.
    fn patch(self, number: i64) -> Patch<'static> {
        Patch::Bits {
            offset: self.offset as usize,
            count: self.bits as usize,
            bits: number as u64,
        }
    }

    /// Wraps a number around to the width of this field.
    fn wrap(self, number: i128) -> i64 {
        let above = WINDOW_BITS - self.bits;
        let top = number << above;
        if self.is_signed {
            (top >> above) as i64
        } else {
            (top as u128 >> above) as i64
        }
    }

    fn fit(self, number: i128, overflow: Overflow) -> Option<i64> {
        let (min, max) = if self.is_signed {
            let half = 1i128 << (self.bits - 1);
            (-half, half - 1)
        } else {
            (0, (1i128 << self.bits) - 1)
        };
        match overflow {
            Overflow::Wrap => Some(self.wrap(number)),
            Overflow::Saturate => Some(number.clamp(min, max) as i64),
            Overflow::Fail => (min..=max).contains(&number).then_some(number as i64),
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum Action {
    Get,
    Set(i64),
    Add(i64),
}

#[derive(Debug, Clone, Copy)]
struct FieldOperation {
    field: Field,
    action: Action,
    overflow: Overflow,
}

impl FieldOperation {
    fn parse_all(mut rest: &[&[u8]]) -> Result<Vec<Self>, Refusal> {
        let mut all = Vec::new();
        let mut overflow = Overflow::Wrap;
        while !rest.is_empty() {
            let (field, action, tail) = match rest {
                [word, how, tail @ ..] if is(word, "overflow") => {
                    overflow = Overflow::parse(how)?;
                    rest = tail;
                    continue;
                }
                [word, encoding, offset, tail @ ..] if is(word, "get") => {
                    (Field::parse(encoding, offset)?, Action::Get, tail)
                }
                [word, encoding, offset, value, tail @ ..] if is(word, "set") => {
                    let field = Field::parse(encoding, offset)?;
                    (field, Action::Set(integer(value)?), tail)
                }
                [word, encoding, offset, delta, tail @ ..] if is(word, "incrby") => {
                    let field = Field::parse(encoding, offset)?;
                    (field, Action::Add(integer(delta)?), tail)
                }
                _ => return Err(Refusal::Syntax),
            };
            all.push(Self {
                field,
                action,
                overflow,
            });
            rest = tail;
        }
        Ok(all)
    }

    /// Returns the offset of the last bit that the operation may write.
    fn last_written(&self) -> Option<u64> {
        let last = self.field.offset + u64::from(self.field.bits) - 1;
        (!matches!(self.action, Action::Get)).then_some(last)
    }

    /// Runs the operation and returns its result, or `None` on overflow with `OVERFLOW FAIL`.
    fn run(&self, draft: &mut Draft<'_>, key: &[u8]) -> Result<Option<i64>, Refusal> {
        let old = self.field.read(draft, key);
        let wanted = match self.action {
            Action::Get => return Ok(Some(old)),
            Action::Set(value) if self.field.is_signed => value.into(),
            Action::Set(value) => (value as u64).into(),
            Action::Add(delta) => i128::from(old) + i128::from(delta),
        };
        let Some(new) = self.field.fit(wanted, self.overflow) else {
            return Ok(None);
        };
        let patch = self.field.patch(new);
        if new == old {
            draft.repeat(|draft| draft.patch(key, patch)).transpose()?;
        } else {
            draft.patch(key, patch)?;
        }
        let is_set = matches!(self.action, Action::Set(_));
        Ok(Some(if is_set { old } else { new }))
    }
}

/// Writes the results of read-only operations.
fn answer(
    operations: &[FieldOperation],
    key: &[u8],
    draft: &Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    length_at(draft, key)?;
    reply.array(operations.len());
    for operation in operations {
        reply.integer(operation.field.read(draft, key));
    }
    Ok(())
}

/// `BITFIELD key [GET encoding offset | [OVERFLOW WRAP | SAT | FAIL] (SET encoding offset value | INCRBY
/// encoding offset increment)] ...`
pub(super) fn bitfield(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let operations = FieldOperation::parse_all(&args[2..])?;
    let Some(last) = operations
        .iter()
        .filter_map(FieldOperation::last_written)
        .max()
    else {
        return answer(&operations, args[1], draft, reply);
    };
    let (key, offset) = (args[1], last as usize / 8 + 1);
    let length = length_at(draft, key)?.unwrap_or(0);
    // All checks come first, because a command cannot fail once its reply has begun.
    draft.admit(key, length.max(offset))?;
    if length < offset {
        draft.patch(key, Patch::Write { offset, bytes: &[] })?;
    }
    reply.array(operations.len());
    for operation in &operations {
        match operation.run(draft, key)? {
            Some(number) => reply.integer(number),
            None => reply.null(),
        }
    }

    Ok(())
}

/// `BITFIELD_RO key [GET encoding offset] ...`
pub(super) fn bitfield_ro(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let operations = FieldOperation::parse_all(&args[2..])?;
    if operations.iter().any(|one| one.last_written().is_some()) {
        return Err(Refusal::Message(
            "BITFIELD_RO only supports the GET subcommand",
        ));
    }
    answer(&operations, args[1], draft, reply)
}
