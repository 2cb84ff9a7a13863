//! Dispatch table of the commands on streams.

use super::source::Source;
use super::{
    add, claim, delete, groups, idempotence, info, pending, range, read, release, set_id, trim,
};
use crate::env::Env;
use crate::refusal::Done;
use tandem_merge::{Concurrency, Draft};
use tandem_proto::{CommandId, CommandSpec, Reply};

/// Runs a command on streams. Returns `None` for any other command.
pub(crate) fn run(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    Some(match id {
        CommandId::XAdd => add::xadd(Source::Client, args, draft, env, reply),
        CommandId::XLen => range::xlen(args, draft, reply),
        CommandId::XRange => range::xrange(false, args, draft, reply),
        CommandId::XRevRange => range::xrange(true, args, draft, reply),
        CommandId::XDel => delete::xdel(args, draft, env, reply),
        CommandId::XDelEx => delete::xdelex(false, args, draft, env, reply),
        CommandId::XAckDel => delete::xdelex(true, args, draft, env, reply),
        CommandId::XTrim => trim::xtrim(args, draft, env.style, reply),
        CommandId::XSetId => set_id::xsetid(Source::Client, args, draft, env, reply),
        CommandId::XRead => read::xread(args, draft, reply),
        CommandId::XReadGroup => read::xreadgroup(args, draft, env, reply),
        CommandId::XGroup => groups::xgroup(args, draft, env, reply),
        CommandId::XAck => pending::xack(args, draft, reply),
        CommandId::XNack => release::xnack(args, draft, reply),
        CommandId::XCfgSet => idempotence::xcfgset(args, draft, env, reply),
        CommandId::XIdmpRecord => idempotence::xidmprecord(Source::Client, args, draft, env, reply),
        CommandId::XPending => pending::xpending(args, draft, env, reply),
        CommandId::XClaim => claim::xclaim(args, draft, env, reply),
        CommandId::XAutoClaim => claim::xautoclaim(args, draft, env, reply),
        CommandId::XInfo => info::xinfo(args, draft, env, reply),
        _ => return None,
    })
}

/// Runs a command on streams that Redis has replicated, without questioning its decisions. The number of arguments
/// must fit the command.
pub fn replay_on_stream(
    spec: &CommandSpec,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) {
    // Redis moves the position of a group by id alone, which is right for the entries of a single writer.
    let env = &Env {
        concurrency: Concurrency::Excluded,
        random: &mut || 0,
        ..*env
    };
    let done = match spec.id {
        CommandId::XAdd => Some(add::xadd(Source::Import, args, draft, env, reply)),
        CommandId::XSetId => Some(set_id::xsetid(Source::Import, args, draft, env, reply)),
        CommandId::XIdmpRecord => Some(idempotence::xidmprecord(
            Source::Import,
            args,
            draft,
            env,
            reply,
        )),
        id => run(id, args, draft, env, reply),
    };
    if let Some(Err(refusal)) = done {
        reply.error_display(refusal);
    }
}
