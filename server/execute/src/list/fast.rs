//! Commands on lists that need no draft.

use super::answer_range;
use crate::argument::integer;
use crate::single_key::One;
use tandem_merge::{EffectWriter, Kind, Side};
use tandem_proto::{CommandId, Reply};

/// Runs a command; `None` if it needs a draft, and nothing was written then.
#[inline]
pub(crate) fn run(
    one: &One<'_>,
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
            reply.integer(one.push(key, side, values, out)? as i64);
        }
        (CommandId::LPop | CommandId::RPop, [_, _]) => match one.seen(Kind::List).ok()? {
            Some(_) => reply.bulk(one.pop(side, out)?),
            None => reply.null(),
        },
        (CommandId::LLen, [_, _]) => reply.integer(one.count(Kind::List).ok()?),
        (CommandId::LRange, [_, _, start, stop]) => {
            let (start, stop) = (integer(start).ok()?, integer(stop).ok()?);
            answer_range(&one.elements(Kind::List)?, start, stop, reply);
        }
        _ => return None,
    }
    Some(())
}
