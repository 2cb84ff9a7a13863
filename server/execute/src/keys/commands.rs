//! Dispatch table of the commands on any key.

use super::{copy, expire, object, sort};
use crate::dump;
use crate::env::Env;
use crate::expiry::{TimeForm, TimeLeft};
use crate::refusal::Done;
use tandem_merge::Draft;
use tandem_proto::{CommandId, Reply};

/// Runs a command on any key. Returns `None` for any other command.
pub(crate) fn run(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    let expire = |form, draft: &mut Draft<'_>, reply: &mut Reply<'_>| {
        expire::expire(args, form, id.spec().name, draft, env.present(), reply)
    };
    let ttl = |form, draft: &Draft<'_>, reply: &mut Reply<'_>| {
        expire::ttl(args, form, draft, env.present(), reply)
    };
    Some(match id {
        CommandId::Del | CommandId::Unlink => super::del(args, draft, reply),
        CommandId::Exists | CommandId::Touch => super::exists(args, draft, reply),
        CommandId::Type => super::type_of(args, draft, reply),
        CommandId::Expire => expire(TimeForm::Seconds, draft, reply),
        CommandId::PExpire => expire(TimeForm::Milliseconds, draft, reply),
        CommandId::ExpireAt => expire(TimeForm::UnixSeconds, draft, reply),
        CommandId::PExpireAt => expire(TimeForm::UnixMilliseconds, draft, reply),
        CommandId::Ttl => ttl(TimeLeft::Seconds, draft, reply),
        CommandId::PTtl => ttl(TimeLeft::Milliseconds, draft, reply),
        CommandId::ExpireTime => ttl(TimeLeft::UnixSeconds, draft, reply),
        CommandId::PExpireTime => ttl(TimeLeft::UnixMilliseconds, draft, reply),
        CommandId::Persist => expire::persist(args, draft, reply),
        CommandId::Rename => super::rename(args, draft, env, reply),
        CommandId::RenameNx => super::renamenx(args, draft, env, reply),
        CommandId::Copy => copy::copy(args, draft, env, reply),
        CommandId::Move => copy::move_here(args),
        CommandId::Sort | CommandId::SortRo => sort::sort(id, args, draft, env.style, reply),
        CommandId::Dump => dump::dump(args, draft, env.present(), reply),
        CommandId::Restore | CommandId::RestoreAsking => dump::restore(args, draft, env, reply),
        CommandId::Object => object::object(args, draft, reply),
        CommandId::Memory => object::memory(args, draft, reply),
        _ => return None,
    })
}
