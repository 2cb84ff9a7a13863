//! Commands on sorted sets that need no draft.

use crate::argument::float;
use crate::single_key::{ELEMENTS_INLINE, SingleKey};
use smallvec::SmallVec;
use std::cmp::Ordering;
use tandem_merge::{EffectWriter, Kind, score};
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
    match (id, args) {
        (CommandId::ZScore, [_, _, member]) => match target.element(Kind::Zset, member).ok()? {
            Some(value) => reply.double(score(&value)),
            None => reply.null(),
        },
        (CommandId::ZCard, [_, _]) => reply.integer(target.count(Kind::Zset).ok()?),
        (CommandId::ZAdd, [_, key, rest @ ..]) => {
            let (pairs @ [_, ..], []) = rest.as_chunks() else {
                return None;
            };
            // An option does not parse as a score, so it is left to a draft.
            let scores = pairs
                .iter()
                .map(|[new, _]| float(new).ok().map(f64::to_le_bytes));
            let scores: SmallVec<_, ELEMENTS_INLINE> = scores.collect::<Option<_>>()?;
            let members = pairs
                .iter()
                .zip(&scores)
                .map(|([_, member], new)| (*member, &new[..]));
            let stays = |old: &[u8], new: &[u8]| {
                score(old)
                    .partial_cmp(&score(new))
                    .is_some_and(Ordering::is_eq)
            };
            reply.integer(target.put_all((key, Kind::Zset), members, stays, out)?);
        }
        (CommandId::ZPopMin | CommandId::ZPopMax, [_, _]) => {
            let members = target.elements(Kind::Zset)?;
            let last = members.len() - 1;
            let (member, value) = members.at(if id == CommandId::ZPopMin { 0 } else { last })?;
            target.remove(Kind::Zset, member, out)?;
            reply.array(2);
            reply.bulk(member);
            reply.double(score(value));
        }
        (CommandId::ZRem, [_, _, _, ..]) => {
            reply.integer(target.remove_all(Kind::Zset, &args[2..], out)?);
        }
        _ => return None,
    }
    Some(())
}
