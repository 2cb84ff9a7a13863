//! Commands that look for elements: LPOS, LINSERT, LREM.

use super::is_list;
use crate::argument::{integer, integer_between, integer_from, is, or_unlimited};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use tandem_merge::{Draft, Kind, Side};
use tandem_proto::Reply;

/// Returns the indexes of up to `matches` elements with a value, searching from either end. At most `max` elements are
/// compared.
fn find(
    draft: &Draft<'_>,
    key: &[u8],
    value: &[u8],
    from_tail: bool,
    matches: usize,
    max: usize,
) -> Vec<usize> {
    let elements = draft.by_position(key);
    let (mut found, mut looked) = (Vec::new(), 0);
    elements.visit(if from_tail { Side::Right } else { Side::Left }, |one| {
        if one == value {
            found.push(if from_tail {
                elements.len() - 1 - looked
            } else {
                looked
            });
        }
        looked += 1;
        found.len() < matches && looked < max
    });
    found
}

/// `LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len]`
pub(crate) fn lpos(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let (mut rank, mut count, mut max) = (1, None, usize::MAX);
    let mut options = args[3..].iter();
    while let Some(option) = options.next() {
        let value = options.next().ok_or(Refusal::Syntax)?;
        if is(option, "rank") {
            rank = integer_between(value, -i64::MAX, i64::MAX)?;
            if rank == 0 {
                return Err(Refusal::Message(
                    "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or \
                     use negative to start from the end of the list",
                ));
            }
        } else if is(option, "count") {
            count = Some(integer_from(0, value, "COUNT can't be negative")?);
        } else if is(option, "maxlen") {
            max = or_unlimited(integer_from(0, value, "MAXLEN can't be negative")?);
        } else {
            return Err(Refusal::Syntax);
        }
    }
    is_list(draft, args[1])?;
    let skipped = rank.unsigned_abs() as usize - 1;
    let matches = or_unlimited(count.unwrap_or(1)).saturating_add(skipped);
    let found = find(draft, args[1], args[2], rank < 0, matches, max);
    let mut found = found.into_iter().skip(skipped);
    match count {
        Some(_) => {
            reply.array(found.len());
            found.for_each(|index| reply.integer(index as i64));
        }
        None => match found.next() {
            Some(index) => reply.integer(index as i64),
            None => reply.null(),
        },
    }
    Ok(())
}

/// `LINSERT key BEFORE | AFTER pivot element`
pub(crate) fn linsert(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (key, pivot, element) = (args[1], args[3], args[4]);
    let is_after = is(args[2], "after");
    if !is_after && !is(args[2], "before") {
        return Err(Refusal::Syntax);
    }
    if !is_list(draft, key)? {
        reply.integer(0);
        return Ok(());
    }
    let found = find(draft, key, pivot, false, 1, usize::MAX);
    let Some(index) = found.first() else {
        reply.integer(-1);
        return Ok(());
    };
    let (index, count) = (
        index + usize::from(is_after),
        draft.element_count(key, Kind::List),
    );
    if index == count {
        draft.push(key, Side::Right, element);
    } else if let Err(too_deep) = draft.insert(key, index, element) {
        if !env.concurrency.allows_renumbering() || !draft.rewrite(key) {
            return Err(too_deep.into());
        }
        draft.insert(key, index, element)?;
    }
    reply.integer(count as i64 + 1);
    Ok(())
}

/// `LREM key count element`; replies with the number of elements removed.
pub(crate) fn lrem(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let count = integer(args[2])?;
    is_list(draft, args[1])?;
    let max = or_unlimited(count.unsigned_abs() as usize);
    let mut found = find(draft, args[1], args[3], count < 0, max, usize::MAX);
    // Remove from the tail first, so that the remaining indexes stay valid.
    found.sort_unstable();
    for index in found.iter().rev() {
        draft.cut(args[1], *index..index + 1);
    }
    reply.integer(found.len() as i64);
    Ok(())
}
