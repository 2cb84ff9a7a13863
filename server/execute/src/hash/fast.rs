//! Commands on hashes that need no draft.

use crate::single_key::SingleKey;
use crate::string::counter::answer_integer;
use tandem_merge::{EffectWriter, Kind, Number};
use tandem_proto::{CommandId, Reply, number};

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
        (CommandId::HGet, [_, _, field]) => match target.element(Kind::Hash, field).ok()? {
            Some(value) => reply.bulk(&value),
            None => reply.null(),
        },
        (CommandId::HExists, [_, _, field]) => {
            reply.integer(target.element(Kind::Hash, field).ok()?.is_some().into());
        }
        (CommandId::HLen, [_, _]) => reply.integer(target.count(Kind::Hash).ok()?),
        (CommandId::HSet | CommandId::HMSet, [_, key, rest @ ..]) => {
            let (pairs @ [_, ..], []) = rest.as_chunks() else {
                return None;
            };
            let fields = pairs.iter().map(|[field, value]| (*field, *value));
            let added = target.put_all((key, Kind::Hash), fields, |_, _| false, out)?;
            match id {
                CommandId::HSet => reply.integer(added),
                _ => reply.ok(),
            }
        }
        (CommandId::HDel, [_, _, _, ..]) => {
            reply.integer(target.remove_all(Kind::Hash, &args[2..], out)?);
        }
        (CommandId::HIncrBy, [_, key, field, delta]) => {
            let delta = Number::Int(number::parse_i64(delta)?);
            answer_integer(target.add(key, Kind::Hash, field, delta, out)?, reply);
        }
        _ => return None,
    }
    Some(())
}
