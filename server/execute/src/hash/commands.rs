//! Dispatch table of the commands on hashes.

use super::HASH;
use crate::env::Env;
use crate::refusal::Done;
use crate::{random, scan};
use tandem_merge::Draft;
use tandem_proto::{CommandId, Reply};

/// Runs a command on hashes; `None` if it is none.
pub(crate) fn run(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &mut Env<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    Some(match id {
        CommandId::HSet => super::hset(args, draft, reply),
        CommandId::HSetNx => super::hsetnx(args, draft, reply),
        CommandId::HMSet => super::hmset(args, draft, reply),
        CommandId::HGet => super::hget(args, draft, reply),
        CommandId::HMGet => super::hmget(args, draft, reply),
        CommandId::HGetAll => super::hgetall(args, draft, reply),
        CommandId::HDel => super::hdel(args, draft, reply),
        CommandId::HExists => super::hexists(args, draft, reply),
        CommandId::HLen => super::hlen(args, draft, reply),
        CommandId::HKeys => super::hkeys(args, draft, reply),
        CommandId::HVals => super::hvals(args, draft, reply),
        CommandId::HStrLen => super::hstrlen(args, draft, reply),
        CommandId::HIncrBy => super::hincrby(args, draft, reply),
        CommandId::HIncrByFloat => super::hincrbyfloat(args, draft, reply),
        CommandId::HScan => scan::scan(&HASH, args, draft, reply),
        CommandId::HRandField => random::choose(&HASH, args, draft, env, reply),
        _ => return None,
    })
}
