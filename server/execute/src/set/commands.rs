//! Dispatch table of the commands on sets.

use super::algebra::SetOperation::{Difference, Intersection, Union};
use super::{SET, algebra, pop};
use crate::env::Env;
use crate::refusal::Done;
use crate::{collection, random, scan};
use tandem_merge::{Draft, Kind};
use tandem_proto::{CommandId, Reply};

/// Runs a command on sets. Returns `None` for any other command.
pub(crate) fn run(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &mut Env<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    Some(match id {
        CommandId::SAdd => super::sadd(args, draft, env, reply),
        CommandId::SRem => collection::remove(Kind::Set, args, draft, reply),
        CommandId::SIsMember => super::sismember(args, draft, reply),
        CommandId::SMIsMember => super::smismember(args, draft, reply),
        CommandId::SCard => collection::length(Kind::Set, args, draft, reply),
        CommandId::SMembers => super::smembers(args, draft, reply),
        CommandId::SMove => super::smove(args, draft, env, reply),
        CommandId::SPop => pop::spop(args, draft, env, reply),
        CommandId::SRandMember => random::choose(&SET, args, draft, env, reply),
        CommandId::SInter => algebra::answer(Intersection, args, draft, reply),
        CommandId::SUnion => algebra::answer(Union, args, draft, reply),
        CommandId::SDiff => algebra::answer(Difference, args, draft, reply),
        CommandId::SInterStore => algebra::store(Intersection, args, draft, reply),
        CommandId::SUnionStore => algebra::store(Union, args, draft, reply),
        CommandId::SDiffStore => algebra::store(Difference, args, draft, reply),
        CommandId::SInterCard => algebra::count(Intersection, args, draft, reply),
        CommandId::SUnionCard => algebra::count(Union, args, draft, reply),
        CommandId::SDiffCard => algebra::count(Difference, args, draft, reply),
        CommandId::SScan => scan::scan(&SET, args, draft, reply),
        _ => return None,
    })
}
