//! Moves between lists: LMOVE, RPOPLPUSH and LMOVEM, and their blocking variants.

use super::ends::{ENDS, answer_elements, side, take};
use super::is_list;
use crate::argument::{integer_from, keyword};
use crate::multi_pop::End;
use crate::refusal::{Done, Refusal};
use crate::time_limit;
use tandem_merge::{Draft, Kind};
use tandem_proto::{CommandId, Reply};

/// The order in which moved elements arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    /// `OBO`: they are pushed in the order in which they were popped.
    OneByOne,
    /// `BULK`: they keep the order that they had in the source.
    Bulk,
}

/// A move of elements from one list to another.
#[derive(Debug)]
struct Transfer<'a> {
    source: &'a [u8],
    target: &'a [u8],
    from: End,
    to: End,
    /// Length of the source below which nothing moves; at least 1.
    count_min: usize,
    count_max: usize,
    order: Order,
}

impl<'a> Transfer<'a> {
    /// Returns the move of one element between the keys of a command.
    fn single(args: &[&'a [u8]], from: End, to: End) -> Self {
        Self {
            source: args[1],
            target: args[2],
            from,
            to,
            count_min: 1,
            count_max: 1,
            order: Order::OneByOne,
        }
    }

    /// Like [`Self::single`], for a command that names both ends after its keys.
    fn parse(args: &[&'a [u8]]) -> Result<Self, Refusal> {
        let from = End::parse(args[3], ENDS)?;
        let to = End::parse(args[4], ENDS)?;
        Ok(Self::single(args, from, to))
    }

    /// Parses `[(COUNT | EXACTLY) count (OBO | BULK)]`.
    fn take_options(&mut self, options: &[&[u8]]) -> Done {
        if options.is_empty() {
            return Ok(());
        }
        let &[mode, count, order] = options else {
            return Err(Refusal::Syntax);
        };
        let is_exact =
            keyword(mode, [("count", false), ("exactly", true)]).ok_or(Refusal::Syntax)?;
        self.count_max = integer_from(1, count, "count should be greater than 0")?;
        if is_exact {
            self.count_min = self.count_max;
        }
        let orders = [("obo", Order::OneByOne), ("bulk", Order::Bulk)];
        self.order = keyword(order, orders).ok_or(Refusal::Syntax)?;
        Ok(())
    }

    /// Moves the elements, and returns them in their order in the target. Returns none if the source is too short.
    fn run(&self, draft: &mut Draft<'_>) -> Result<Vec<Vec<u8>>, Refusal> {
        is_list(draft, self.source)?;
        let length = draft.element_count(self.source, Kind::List);
        if length < self.count_min {
            return Ok(Vec::new());
        }
        is_list(draft, self.target)?;
        let count = self.count_max.min(length);
        if count > 1 {
            self.admit(count, draft)?;
        }
        // A list that rotates all its elements is empty in between, but keeps its expiry.
        let is_emptied = self.source == self.target && count == length;
        let deadline = is_emptied.then(|| draft.deadline(self.source)).flatten();
        let mut elements = take(self.source, self.from, count, draft);
        if self.order == Order::Bulk && self.from == self.to {
            elements.reverse();
        }
        for element in &elements {
            draft.push(self.target, side(self.to), element);
        }
        if let Some(deadline) = deadline {
            draft.expire(self.target, deadline);
        }
        if self.to == End::First {
            elements.reverse();
        }
        Ok(elements)
    }

    /// Fails if `count` elements do not fit in a record, without reading more of them than that takes.
    fn admit(&self, count: usize, draft: &Draft<'_>) -> Done {
        let elements = draft.by_position(self.source);
        let first = match self.from {
            End::First => 0,
            End::Last => elements.len() - count,
        };
        let mut bytes = 0;
        for (position, value) in elements.range(first..first + count) {
            bytes += position.len() + value.len();
            draft.admit(self.target, bytes)?;
        }
        Ok(())
    }
}

/// `LMOVE source destination LEFT | RIGHT LEFT | RIGHT` and `RPOPLPUSH source destination`, and their blocking variants
/// with a final timeout.
pub(super) fn lmove(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let transfer = match args[3..] {
        [] | [_] => Transfer::single(args, End::Last, End::First),
        _ => Transfer::parse(args)?,
    };
    if let [limit] | [_, _, limit] = args[3..] {
        time_limit::parse(limit)?;
    }
    match transfer.run(draft)?.first() {
        Some(element) => reply.bulk(element),
        None => reply.null(),
    }
    Ok(())
}

/// `LMOVEM source destination LEFT | RIGHT LEFT | RIGHT [(COUNT | EXACTLY) count (OBO | BULK)]`, and `BLMOVEM` with a
/// timeout before the options.
pub(super) fn lmovem(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let mut transfer = Transfer::parse(args)?;
    let mut options = &args[5..];
    if id == CommandId::BLMoveM {
        time_limit::parse(options[0])?;
        options = &options[1..];
    }
    transfer.take_options(options)?;
    let elements = transfer.run(draft)?;
    if elements.is_empty() {
        reply.null_array();
    } else {
        answer_elements(&elements, reply);
    }
    Ok(())
}
