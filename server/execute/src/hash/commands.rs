//! Dispatch table of the commands on hashes.

use super::{HASH, expiry};
use crate::env::Env;
use crate::expiry::{TimeForm, TimeLeft};
use crate::refusal::Done;
use crate::{collection, random, scan};
use tandem_merge::{Draft, Kind};
use tandem_proto::{CommandId, Reply};

/// Runs a command on hashes. Returns `None` for any other command.
pub(crate) fn run(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &mut Env<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    let present = env.present();
    let expire = |form, draft: &mut Draft<'_>, reply: &mut Reply<'_>| {
        expiry::hexpire(args, form, id.spec().name, draft, present, reply)
    };
    let ttl = |form, draft: &mut Draft<'_>, reply: &mut Reply<'_>| {
        expiry::httl(args, form, draft, present, reply)
    };
    Some(match id {
        CommandId::HSet => super::hset(args, draft, reply),
        CommandId::HSetNx => super::hsetnx(args, draft, reply),
        CommandId::HMSet => super::hmset(args, draft, reply),
        CommandId::HGet => super::hget(args, draft, reply),
        CommandId::HMGet => super::hmget(args, draft, reply),
        CommandId::HGetAll => super::hgetall(args, draft, reply),
        CommandId::HDel => collection::remove(Kind::Hash, args, draft, reply),
        CommandId::HExists => super::hexists(args, draft, reply),
        CommandId::HLen => collection::length(Kind::Hash, args, draft, reply),
        CommandId::HKeys => super::hkeys(args, draft, reply),
        CommandId::HVals => super::hvals(args, draft, reply),
        CommandId::HStrLen => super::hstrlen(args, draft, reply),
        CommandId::HIncrBy => super::hincrby(args, draft, reply),
        CommandId::HIncrByFloat => super::hincrbyfloat(args, draft, reply),
        CommandId::HScan => scan::scan(&HASH, args, draft, reply),
        CommandId::HRandField => random::choose(&HASH, args, draft, env, reply),
        CommandId::HExpire => expire(TimeForm::Seconds, draft, reply),
        CommandId::HPExpire => expire(TimeForm::Milliseconds, draft, reply),
        CommandId::HExpireAt => expire(TimeForm::UnixSeconds, draft, reply),
        CommandId::HPExpireAt => expire(TimeForm::UnixMilliseconds, draft, reply),
        CommandId::HTtl => ttl(TimeLeft::Seconds, draft, reply),
        CommandId::HPTtl => ttl(TimeLeft::Milliseconds, draft, reply),
        CommandId::HExpireTime => ttl(TimeLeft::UnixSeconds, draft, reply),
        CommandId::HPExpireTime => ttl(TimeLeft::UnixMilliseconds, draft, reply),
        CommandId::HPersist => expiry::hpersist(args, draft, reply),
        CommandId::HSetEx => expiry::hsetex(args, draft, present, reply),
        CommandId::HGetEx => expiry::hgetex(args, draft, present, reply),
        CommandId::HGetDel => expiry::hgetdel(args, draft, reply),
        _ => return None,
    })
}
