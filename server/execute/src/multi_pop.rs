//! Arguments of ZMPOP, LMPOP and the blocking pops, which pop from the first key that is not empty.

use crate::argument::{NUMKEYS, integer_from, is, keyword};
use crate::collection::holds;
use crate::refusal::Refusal;
use crate::time_limit;
use tandem_merge::{Draft, Kind};
use tandem_proto::CommandId;

/// An end of an ordered collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The lowest score; the head of a list.
    First,
    /// The highest score; the tail of a list.
    Last,
}

impl End {
    /// Parses an end; `names` are the words for [`End::First`] and [`End::Last`].
    pub(crate) fn parse(text: &[u8], names: [&str; 2]) -> Result<Self, Refusal> {
        keyword(text, [(names[0], Self::First), (names[1], Self::Last)]).ok_or(Refusal::Syntax)
    }
}

/// `[timeout] numkeys key [key ...] end [COUNT count]`
pub(crate) struct MultiPop<'r, 'a> {
    pub(crate) keys: &'r [&'a [u8]],
    pub(crate) end: End,
    pub(crate) count: usize,
}

impl<'r, 'a> MultiPop<'r, 'a> {
    /// Parses a whole command; `ends` are the names of the ends.
    pub(crate) fn parse(
        id: CommandId,
        args: &'r [&'a [u8]],
        ends: [&str; 2],
    ) -> Result<Self, Refusal> {
        let (timeout, args) = match id {
            CommandId::BLMPop | CommandId::BZMPop => (Some(args[1]), &args[2..]),
            _ => (None, &args[1..]),
        };
        let numkeys = integer_from(1, args[0], NUMKEYS)?;
        let (keys, rest) = args[1..].split_at_checked(numkeys).ok_or(Refusal::Syntax)?;
        let [end, options @ ..] = rest else {
            return Err(Refusal::Syntax);
        };
        let end = End::parse(end, ends)?;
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
        if let Some(timeout) = timeout {
            time_limit::parse(timeout)?;
        }
        Ok(Self { keys, end, count })
    }
}

/// Returns the first of these keys that exists. Fails if it has another type.
pub(crate) fn first_existing<'a>(
    keys: &[&'a [u8]],
    kind: Kind,
    draft: &Draft<'_>,
) -> Result<Option<&'a [u8]>, Refusal> {
    for key in keys {
        if holds(draft, key, kind)? {
            return Ok(Some(key));
        }
    }
    Ok(None)
}
