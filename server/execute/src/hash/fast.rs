//! Commands on hashes that need no draft.

use crate::single_key::One;
use crate::string::counter::answer_integer;
use tandem_merge::{EffectWriter, Kind, Number};
use tandem_proto::{CommandId, Reply, number};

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
        (CommandId::HGet, [_, _, field]) => match one.element(Kind::Hash, field).ok()? {
            Some(value) => reply.bulk(&value),
            None => reply.null(),
        },
        (CommandId::HExists, [_, _, field]) => {
            reply.integer(one.element(Kind::Hash, field).ok()?.is_some().into());
        }
        (CommandId::HLen, [_, _]) => reply.integer(one.count(Kind::Hash).ok()?),
        (CommandId::HSet | CommandId::HMSet, [_, key, rest @ ..]) => {
            let (pairs @ [_, ..], []) = rest.as_chunks() else {
                return None;
            };
            let fields = pairs.iter().map(|[field, value]| (*field, *value));
            let added = one.put_all((key, Kind::Hash), fields, |_, _| false, out)?;
            match id {
                CommandId::HSet => reply.integer(added),
                _ => reply.ok(),
            }
        }
        (CommandId::HDel, [_, _, _, ..]) => {
            reply.integer(one.remove_all(Kind::Hash, &args[2..], out)?);
        }
        (CommandId::HIncrBy, [_, key, field, delta]) => {
            let delta = Number::Int(number::parse_i64(delta)?);
            answer_integer(one.add(key, Kind::Hash, field, delta, out)?, reply);
        }
        _ => return None,
    }
    Some(())
}
