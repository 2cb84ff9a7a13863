//! Arguments of ZMPOP and LMPOP, which pop from the first key that is not empty.

use crate::argument::{NUMKEYS, integer_from, is};
use crate::refusal::Refusal;

/// An end of an ordered collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The lowest score; the head of a list.
    First,
    /// The highest score; the tail of a list.
    Last,
}

/// `numkeys key [key ...] end [COUNT count]`
pub(crate) struct MultiPop<'r, 'a> {
    pub(crate) keys: &'r [&'a [u8]],
    pub(crate) end: End,
    pub(crate) count: usize,
}

impl<'r, 'a> MultiPop<'r, 'a> {
    /// Reads the arguments; `ends` are the words for [`End::First`] and [`End::Last`].
    pub(crate) fn parse(args: &'r [&'a [u8]], ends: [&str; 2]) -> Result<Self, Refusal> {
        let numkeys = integer_from(1, args[0], NUMKEYS)?;
        let (keys, rest) = args[1..].split_at_checked(numkeys).ok_or(Refusal::Syntax)?;
        let [end, options @ ..] = rest else {
            return Err(Refusal::Syntax);
        };
        let end = match ends.map(|name| is(end, name)) {
            [true, _] => End::First,
            [_, true] => End::Last,
            _ => return Err(Refusal::Syntax),
        };
        let count = match options {
            [] => 1,
            [option, count, rest @ ..] if is(option, "count") => {
                let count = integer_from(1, count, "count should be greater than 0")?;
                if !rest.is_empty() {
                    return Err(Refusal::Syntax);
                }
                count
            }
            _ => return Err(Refusal::Syntax),
        };
        Ok(Self { keys, end, count })
    }

    /// Returns the first key for which `holds` is true. Stops at the first error.
    pub(crate) fn first_with(
        &self,
        mut holds: impl FnMut(&[u8]) -> Result<bool, Refusal>,
    ) -> Result<Option<&'a [u8]>, Refusal> {
        for key in self.keys {
            if holds(key)? {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }
}
