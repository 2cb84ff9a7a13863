//! Dispatch table of the commands on sorted sets.

use super::{ZSET, add, algebra, pop, range};
use crate::env::Env;
use crate::multi_pop::End;
use crate::refusal::Done;
use crate::{collection, random, scan};
use tandem_merge::{Draft, Kind};
use tandem_proto::{CommandId, Reply};

/// Runs a command on sorted sets. Returns `None` for any other command.
pub(crate) fn run(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &mut Env<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    use CommandId as Id;
    Some(match id {
        Id::ZAdd => add::zadd(args, false, draft, env, reply),
        Id::ZIncrBy => add::zadd(args, true, draft, env, reply),
        Id::ZRem => collection::remove(Kind::Zset, args, draft, reply),
        Id::ZCard => collection::length(Kind::Zset, args, draft, reply),
        Id::ZScore => super::zscore(args, draft, reply),
        Id::ZMScore => super::zmscore(args, draft, reply),
        Id::ZRank | Id::ZRevRank => super::zrank(id, args, draft, reply),
        Id::ZCount | Id::ZLexCount => range::count(id, args, draft, reply),
        Id::ZRange
        | Id::ZRevRange
        | Id::ZRangeByScore
        | Id::ZRevRangeByScore
        | Id::ZRangeByLex
        | Id::ZRevRangeByLex => range::zrange(id, args, draft, reply),
        Id::ZRangeStore => range::zrangestore(args, draft, reply),
        Id::ZRemRangeByRank | Id::ZRemRangeByScore | Id::ZRemRangeByLex => {
            range::remove(id, args, draft, reply)
        }
        Id::ZPopMin => pop::zpop(args, End::First, draft, reply),
        Id::ZPopMax => pop::zpop(args, End::Last, draft, reply),
        Id::ZMPop | Id::BZMPop => pop::zmpop(id, args, draft, reply),
        Id::BZPopMin => pop::bzpop(args, End::First, draft, reply),
        Id::BZPopMax => pop::bzpop(args, End::Last, draft, reply),
        Id::ZUnion | Id::ZInter | Id::ZDiff => algebra::answer(id, args, draft, reply),
        Id::ZUnionStore | Id::ZInterStore | Id::ZDiffStore => {
            algebra::store_result(id, args, draft, reply)
        }
        Id::ZInterCard => algebra::zintercard(args, draft, reply),
        Id::ZRandMember => random::choose(&ZSET, args, draft, env, reply),
        Id::ZScan => scan::scan(&ZSET, args, draft, reply),
        _ => return None,
    })
}
