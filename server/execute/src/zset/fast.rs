//! Commands on sorted sets that need no draft.

use crate::argument::float;
use crate::one::One;
use tandem_merge::{EffectWriter, Kind, score};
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
    match (id, args) {
        (CommandId::ZScore, [_, _, member]) => match one.element(Kind::Zset, member).ok()? {
            Some(value) => reply.double(score(&value)),
            None => reply.null(),
        },
        (CommandId::ZCard, [_, _]) => reply.integer(one.count(Kind::Zset).ok()?),
        (CommandId::ZAdd, [_, key, new, member]) => {
            let new = float(new).ok()?;
            let old = one.element(Kind::Zset, member).ok()?;
            let old = old.map(|value| score(&value));
            if old != Some(new) || one.is_shared {
                one.put(key, Kind::Zset, member, &new.to_le_bytes(), out);
            }
            reply.integer(old.is_none().into());
        }
        (CommandId::ZPopMin | CommandId::ZPopMax, [_, _]) => {
            let members = one.elements(Kind::Zset)?;
            let last = members.len() - 1;
            let (member, value) = members.at(if id == CommandId::ZPopMin { 0 } else { last })?;
            one.remove(Kind::Zset, member, out)?;
            reply.array(2);
            reply.bulk(member);
            reply.double(score(value));
        }
        (CommandId::ZRem, [_, _, member]) => {
            one.element(Kind::Zset, member).ok()??;
            one.remove(Kind::Zset, member, out)?;
            reply.integer(1);
        }
        _ => return None,
    }
    Some(())
}
