//! Dispatch table of the commands on strings and counters.

use super::{bounded, compare, counter, lcs, set};
use crate::env::Env;
use crate::expiry::TimeForm;
use crate::refusal::Done;
use tandem_merge::Draft;
use tandem_proto::{CommandId, Reply};

/// Runs a command on strings. Returns `None` for any other command.
pub(crate) fn run(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    let present = env.present();
    let name = id.spec().name;
    Some(match id {
        CommandId::Set => set::set(args, draft, present, reply),
        CommandId::Get => super::get(args, draft, reply),
        CommandId::GetSet => super::getset(args, draft, reply),
        CommandId::GetDel => super::getdel(args, draft, reply),
        CommandId::GetEx => set::getex(args, draft, present, reply),
        CommandId::DelEx => compare::delex(args, draft, reply),
        CommandId::DelIfEq | CommandId::DelVx => compare::delifeq(args, draft, reply),
        CommandId::Digest => compare::digest(args, draft, reply),
        CommandId::SetNx => super::setnx(args, draft, reply),
        CommandId::SetEx => set::setex(args, TimeForm::Seconds, name, draft, present, reply),
        CommandId::PSetEx => set::setex(args, TimeForm::Milliseconds, name, draft, present, reply),
        CommandId::PkSetExAt => {
            set::setex(args, TimeForm::UnixSeconds, name, draft, present, reply)
        }
        CommandId::MSet => super::mset(args, draft, reply),
        CommandId::MGet => super::mget(args, draft, reply),
        CommandId::MSetNx => super::msetnx(args, draft, reply),
        CommandId::MSetEx => set::msetex(args, draft, present, reply),
        CommandId::Append => super::append(args, draft, reply),
        CommandId::StrLen => super::strlen(args, draft, reply),
        CommandId::GetRange | CommandId::SubStr => super::getrange(args, draft, reply),
        CommandId::SetRange => super::setrange(args, draft, reply),
        CommandId::Lcs => lcs::lcs(args, draft, reply),
        CommandId::Incr => counter::step(args[1], 1, draft, reply),
        CommandId::Decr => counter::step(args[1], -1, draft, reply),
        CommandId::IncrBy => counter::incrby(args, draft, reply),
        CommandId::DecrBy => counter::decrby(args, draft, reply),
        CommandId::IncrByFloat => counter::incrbyfloat(args, draft, reply),
        CommandId::IncrEx => bounded::increx(args, draft, present, reply),
        _ => return None,
    })
}
