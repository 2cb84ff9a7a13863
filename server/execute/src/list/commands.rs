//! Dispatch table of the commands on lists.

use super::{ends, search, transfer};
use crate::collection;
use crate::env::Env;
use crate::multi_pop::End;
use crate::refusal::Done;
use tandem_merge::{Draft, Kind};
use tandem_proto::{CommandId, Reply};

/// Runs a command on lists. Returns `None` for any other command.
pub(crate) fn run(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    use CommandId as Id;
    Some(match id {
        Id::LPush | Id::RPush | Id::LPushX | Id::RPushX => ends::push(id, args, draft, reply),
        Id::LPop | Id::RPop => ends::pop(id, args, draft, reply),
        Id::LMPop | Id::BLMPop => ends::lmpop(id, args, draft, reply),
        Id::BLPop => ends::blpop(args, End::First, draft, reply),
        Id::BRPop => ends::blpop(args, End::Last, draft, reply),
        Id::LMove | Id::BLMove | Id::RPopLPush | Id::BRPopLPush => {
            transfer::lmove(args, draft, reply)
        }
        Id::LMoveM | Id::BLMoveM => transfer::lmovem(id, args, draft, reply),
        Id::LLen => collection::length(Kind::List, args, draft, reply),
        Id::LIndex => super::lindex(args, draft, reply),
        Id::LRange => super::lrange(args, draft, reply),
        Id::LSet => super::lset(args, draft, reply),
        Id::LTrim => super::ltrim(args, draft, reply),
        Id::LPos => search::lpos(args, draft, reply),
        Id::LInsert => search::linsert(args, draft, env, reply),
        Id::LRem => search::lrem(args, draft, reply),
        _ => return None,
    })
}
