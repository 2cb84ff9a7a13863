//! Sorted sets: scores and ranks of members. ZADD is in `zset/add.rs`, ranges are in `zset/range.rs`, ZPOPMIN
//! and its relatives in `zset/pop.rs`, and unions, intersections and differences in `zset/algebra.rs`.

pub(crate) mod add;
pub(crate) mod algebra;
pub(crate) mod bounds;
pub(crate) mod commands;
pub(crate) mod fast;
pub(crate) mod pop;
pub(crate) mod range;

use crate::argument::is;
use crate::collection::{Collection, Values, holds};
use crate::refusal::{Done, Refusal};
use tandem_merge::{Draft, Kind, score};
use tandem_proto::{CommandId, Protocol, Reply};

/// Sorted sets, with the limits of `zset-max-listpack-entries` and `zset-max-listpack-value`.
pub(crate) const ZSET: Collection = Collection {
    kind: Kind::Zset,
    listpack_entries: 128,
    listpack_bytes: 64,
    values: Values::Scores,
};

/// Whether the key holds a sorted set. Fails if it has another type.
pub(crate) fn is_zset(draft: &Draft<'_>, key: &[u8]) -> Result<bool, Refusal> {
    holds(draft, key, Kind::Zset)
}

/// Returns the encoding that Redis would use.
pub(crate) fn encoding(draft: &Draft<'_>, key: &[u8]) -> &'static str {
    if ZSET.is_listpack(draft, key) {
        "listpack"
    } else {
        "skiplist"
    }
}

/// The score of a member of a sorted set.
pub(crate) fn score_of(draft: &Draft<'_>, key: &[u8], member: &[u8]) -> Option<f64> {
    draft
        .element(key, Kind::Zset, member)
        .map(|value| score(&value))
}

/// Writes `count` members, with or without their scores.
pub(crate) fn answer_members<'m>(
    members: impl Iterator<Item = (&'m [u8], f64)>,
    count: usize,
    with_scores: bool,
    reply: &mut Reply<'_>,
) {
    // RESP3 has an array of pairs where RESP2 has a flat one.
    let is_paired = with_scores && reply.protocol() == Protocol::Resp3;
    let is_flat = with_scores && !is_paired;
    reply.array(count * if is_flat { 2 } else { 1 });
    for (member, score) in members {
        if is_paired {
            reply.array(2);
        }
        reply.bulk(member);
        if with_scores {
            reply.double(score);
        }
    }
}

/// Replaces the value of a key with these members, and replies with their number.
pub(crate) fn store(
    key: &[u8],
    members: &[(Vec<u8>, f64)],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let bytes = members
        .iter()
        .map(|(member, _)| member.len() + size_of::<f64>());
    draft.admit(key, bytes.sum())?;
    draft.delete(key);
    for (member, score) in members {
        draft.put(key, Kind::Zset, member, &score.to_le_bytes());
    }
    reply.integer(members.len() as i64);
    Ok(())
}

fn answer_score(score: Option<f64>, reply: &mut Reply<'_>) {
    match score {
        Some(score) => reply.double(score),
        None => reply.null(),
    }
}

/// `ZSCORE key member`
pub(crate) fn zscore(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    is_zset(draft, args[1])?;
    answer_score(score_of(draft, args[1], args[2]), reply);
    Ok(())
}

/// `ZMSCORE key member [member ...]`
pub(crate) fn zmscore(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    is_zset(draft, args[1])?;
    reply.array(args.len() - 2);
    for member in &args[2..] {
        answer_score(score_of(draft, args[1], member), reply);
    }
    Ok(())
}

/// `ZRANK | ZREVRANK key member [WITHSCORE]`
pub(crate) fn zrank(
    id: CommandId,
    args: &[&[u8]],
    draft: &Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (key, member) = (args[1], args[2]);
    let with_score = match args[3..] {
        [] => false,
        [option] if is(option, "withscore") => true,
        [_] => return Err(Refusal::Syntax),
        _ => return Err(Refusal::Arity(id.spec().name)),
    };
    is_zset(draft, key)?;
    let elements = draft.by_score(key);
    let rank = elements.rank(member).map(|rank| match id {
        CommandId::ZRevRank => elements.len() - 1 - rank,
        _ => rank,
    });
    let found = rank.zip(score_of(draft, key, member));
    match found {
        Some((rank, score)) if with_score => {
            reply.array(2);
            reply.integer(rank as i64);
            reply.double(score);
        }
        Some((rank, _)) => reply.integer(rank as i64),
        None if with_score => reply.null_array(),
        None => reply.null(),
    }
    Ok(())
}
