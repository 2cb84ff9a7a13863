//! Commands on sets that need no draft.

use crate::env::Env;
use crate::single_key::SingleKey;
use tandem_merge::{EffectWriter, Kind};
use tandem_proto::{CommandId, Reply};

/// Runs a command on the fast path. Returns `None`, without any output, if it needs a draft.
#[inline]
pub(crate) fn run(
    target: &SingleKey<'_>,
    id: CommandId,
    args: &[&[u8]],
    env: &mut Env<'_>,
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) -> Option<()> {
    match (id, args) {
        (CommandId::SIsMember, [_, _, member]) => {
            reply.integer(target.element(Kind::Set, member).ok()?.is_some().into());
        }
        (CommandId::SCard, [_, _]) => reply.integer(target.count(Kind::Set).ok()?),
        (CommandId::SAdd, [_, key, members @ ..]) if !members.is_empty() => {
            let members = members.iter().map(|member| (*member, &[][..]));
            reply.integer(target.put_all((key, Kind::Set), members, |_, _| true, out)?);
        }
        (CommandId::SPop, [_, _]) => {
            let members = target.elements(Kind::Set)?;
            let (member, _) = members.at(env.below(members.len()))?;
            target.remove(Kind::Set, member, out)?;
            reply.bulk(member);
        }
        (CommandId::SRem, [_, _, _, ..]) => {
            reply.integer(target.remove_all(Kind::Set, &args[2..], out)?);
        }
        _ => return None,
    }
    Some(())
}
