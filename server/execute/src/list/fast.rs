//! Commands on lists that need no draft.

use super::answer_range;
use crate::argument::integer;
use crate::single_key::SingleKey;
use tandem_merge::{EffectWriter, Kind, Side};
use tandem_proto::{CommandId, Reply};

/// Runs a command on the fast path. Returns `None`, without any output, if it needs a draft.
#[inline]
pub(crate) fn run(
    target: &SingleKey<'_>,
    id: CommandId,
    args: &[&[u8]],
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) -> Option<()> {
    let side = match id {
        CommandId::LPush | CommandId::LPop => Side::Left,
        _ => Side::Right,
    };
    match (id, args) {
        (CommandId::LPush | CommandId::RPush, [_, key, values @ ..]) if !values.is_empty() => {
            reply.integer(target.push(key, side, values, out)? as i64);
        }
        (CommandId::LPop | CommandId::RPop, [_, _]) => match target.object_of(Kind::List).ok()? {
            Some(_) => reply.bulk(target.pop(side, out)?),
            None => reply.null(),
        },
        (CommandId::LLen, [_, _]) => reply.integer(target.count(Kind::List).ok()?),
        (CommandId::LRange, [_, _, start, stop]) => {
            let (start, stop) = (integer(start).ok()?, integer(stop).ok()?);
            answer_range(&target.elements(Kind::List)?, start, stop, reply);
        }
        _ => return None,
    }
    Some(())
}
