//! Commands on the ends of lists: LPUSH, LPOP and LMPOP, with their right-hand and blocking variants.

use super::is_list;
use crate::argument::{POSITIVE, integer_from};
use crate::multi_pop::{End, MultiPop, first_existing};
use crate::refusal::{Done, Refusal};
use crate::time_limit;
use tandem_merge::{Draft, Kind, Side};
use tandem_proto::{CommandId, Reply};

/// Names of the ends.
pub(super) const ENDS: [&str; 2] = ["left", "right"];

pub(super) fn side(end: End) -> Side {
    match end {
        End::First => Side::Left,
        End::Last => Side::Right,
    }
}

/// `LPUSH | RPUSH | LPUSHX | RPUSHX key element [element ...]`
pub(crate) fn push(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let exists = is_list(draft, args[1])?;
    let end = match id {
        CommandId::LPush | CommandId::LPushX => End::First,
        _ => End::Last,
    };
    if exists || matches!(id, CommandId::LPush | CommandId::RPush) {
        for element in &args[2..] {
            draft.push(args[1], side(end), element);
        }
    }
    reply.integer(draft.element_count(args[1], Kind::List) as i64);
    Ok(())
}

/// Removes up to `count` elements from an end, and returns them in the order of removal.
pub(super) fn take(key: &[u8], end: End, count: usize, draft: &mut Draft<'_>) -> Vec<Vec<u8>> {
    let elements = draft.by_position(key);
    let size = elements.len();
    let range = match end {
        End::First => 0..count.min(size),
        End::Last => size.saturating_sub(count)..size,
    };
    let taken = elements.range(range.clone());
    let taken = taken.map(|(_, value)| value.to_vec());
    let taken: Vec<Vec<u8>> = match end {
        End::First => taken.collect(),
        End::Last => taken.rev().collect(),
    };
    drop(elements);
    draft.cut(key, range);
    taken
}

pub(super) fn answer_elements(elements: &[Vec<u8>], reply: &mut Reply<'_>) {
    reply.array(elements.len());
    for element in elements {
        reply.bulk(element);
    }
}

/// `LPOP key [count]`, `RPOP key [count]`
pub(crate) fn pop(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let end = if id == CommandId::LPop {
        End::First
    } else {
        End::Last
    };
    let count = match args[2..] {
        [] => None,
        [count] => Some(integer_from(0, count, POSITIVE)?),
        _ => return Err(Refusal::Arity(id.spec().name)),
    };
    match (is_list(draft, args[1])?, count) {
        (false, None) => reply.null(),
        (false, Some(_)) => reply.null_array(),
        (true, None) => {
            for element in take(args[1], end, 1, draft) {
                reply.bulk(&element);
            }
        }
        (true, Some(count)) => answer_elements(&take(args[1], end, count, draft), reply),
    }
    Ok(())
}

/// `LMPOP numkeys key [key ...] LEFT | RIGHT [COUNT count]`, and `BLMPOP timeout` with the same arguments.
pub(crate) fn lmpop(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let request = MultiPop::parse(id, args, ENDS)?;
    let Some(key) = first_existing(request.keys, Kind::List, draft)? else {
        reply.null_array();
        return Ok(());
    };
    reply.array(2);
    reply.bulk(key);
    answer_elements(&take(key, request.end, request.count, draft), reply);
    Ok(())
}

/// `BLPOP key [key ...] timeout`, `BRPOP key [key ...] timeout`
pub(crate) fn blpop(
    args: &[&[u8]],
    end: End,
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (keys, limit) = args[1..].split_at(args.len() - 2);
    time_limit::parse(limit[0])?;
    let Some(key) = first_existing(keys, Kind::List, draft)? else {
        reply.null_array();
        return Ok(());
    };
    reply.array(2);
    reply.bulk(key);
    for element in take(key, end, 1, draft) {
        reply.bulk(&element);
    }
    Ok(())
}
