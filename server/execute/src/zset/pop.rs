//! ZPOPMIN, ZPOPMAX and ZMPOP, which remove and return the members with the lowest or highest scores. The record lists
//! the removed members.

use super::is_zset;
use crate::argument::{POSITIVE, integer_from};
use crate::multi_pop::{End, MultiPop, first_existing};
use crate::refusal::{Done, Refusal};
use crate::time_limit;
use tandem_merge::{Draft, Kind, score};
use tandem_proto::{CommandId, Protocol, Reply};

/// Removes up to `count` members from an end, and returns them in the order of removal.
pub(crate) fn take(
    key: &[u8],
    end: End,
    count: usize,
    draft: &mut Draft<'_>,
) -> Vec<(Vec<u8>, f64)> {
    let elements = draft.by_score(key);
    let count = count.min(elements.len());
    let owned = |(member, value): (&[u8], &[u8])| (member.to_vec(), score(value));
    let taken: Vec<(Vec<u8>, f64)> = match end {
        End::First => elements.range(0..count).map(owned).collect(),
        End::Last => {
            let last = elements.range(elements.len() - count..elements.len());
            last.rev().map(owned).collect()
        }
    };
    drop(elements);
    for (member, _) in &taken {
        draft.remove(key, Kind::Zset, member);
    }
    taken
}

/// `ZPOPMIN key [count]`, `ZPOPMAX key [count]`
pub(crate) fn zpop(args: &[&[u8]], end: End, draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let count = match args[2..] {
        [] => None,
        [count] => Some(integer_from(0, count, POSITIVE)?),
        _ => return Err(Refusal::Syntax),
    };
    is_zset(draft, args[1])?;
    let taken = take(args[1], end, count.unwrap_or(1), draft);
    // RESP3 nests pairs only if a count is given.
    let is_paired = count.is_some() && reply.protocol() == Protocol::Resp3;
    reply.array(taken.len() * if is_paired { 1 } else { 2 });
    for (member, score) in &taken {
        if is_paired {
            reply.array(2);
        }
        reply.bulk(member);
        reply.double(*score);
    }
    Ok(())
}

/// `BZPOPMIN key [key ...] timeout`, `BZPOPMAX key [key ...] timeout`
pub(crate) fn bzpop(
    args: &[&[u8]],
    end: End,
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (keys, limit) = args[1..].split_at(args.len() - 2);
    time_limit::parse(limit[0])?;
    let Some(key) = first_existing(keys, Kind::Zset, draft)? else {
        reply.null_array();
        return Ok(());
    };
    reply.array(3);
    reply.bulk(key);
    for (member, score) in take(key, end, 1, draft) {
        reply.bulk(&member);
        reply.double(score);
    }
    Ok(())
}

/// `ZMPOP numkeys key [key ...] MIN | MAX [COUNT count]`, and `BZMPOP timeout` with the same arguments.
pub(crate) fn zmpop(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let request = MultiPop::parse(id, args, ["min", "max"])?;
    let Some(key) = first_existing(request.keys, Kind::Zset, draft)? else {
        reply.null_array();
        return Ok(());
    };
    let taken = take(key, request.end, request.count, draft);
    reply.array(2);
    reply.bulk(key);
    reply.array(taken.len());
    for (member, score) in &taken {
        reply.array(2);
        reply.bulk(member);
        reply.double(*score);
    }
    Ok(())
}
