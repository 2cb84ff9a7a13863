//! Sets. Unions, intersections and differences are in `set/algebra.rs`, and SPOP is in `set/pop.rs`.

pub(crate) mod algebra;
pub(crate) mod commands;
pub(crate) mod fast;
pub(crate) mod pop;

use crate::collection::{Collection, Values, holds, is_intset};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use tandem_merge::{Draft, Kind};
use tandem_proto::Reply;

/// Sets, with the limits of `set-max-listpack-entries` and `set-max-listpack-value`.
pub(crate) const SET: Collection = Collection {
    kind: Kind::Set,
    listpack_entries: 128,
    listpack_bytes: 64,
    values: Values::None,
};

/// Whether the key holds a set. Fails if it has another type.
pub(crate) fn is_set(draft: &Draft<'_>, key: &[u8]) -> Result<bool, Refusal> {
    holds(draft, key, Kind::Set)
}

/// Returns the encoding that Redis would use.
pub(crate) fn encoding(draft: &Draft<'_>, key: &[u8]) -> &'static str {
    let members = draft.elements(key, Kind::Set).map(|(member, _)| member);
    if is_intset(draft.element_count(key, Kind::Set), members) {
        "intset"
    } else if SET.is_listpack(draft, key) {
        "listpack"
    } else {
        "hashtable"
    }
}

/// Whether the key is a set with this member.
pub(crate) fn has_member(draft: &Draft<'_>, key: &[u8], member: &[u8]) -> bool {
    draft.element(key, Kind::Set, member).is_some()
}

/// Adds a member to a set, which is created if necessary. Returns whether the member is new.
fn add(key: &[u8], member: &[u8], draft: &mut Draft<'_>, env: &Env<'_>) -> bool {
    let is_new = !has_member(draft, key, member);
    if is_new || env.concurrency.records_repeated_writes() {
        draft.put(key, Kind::Set, member, &[]);
    }
    is_new
}

/// `SADD key member [member ...]`; replies with the number of new members.
pub(crate) fn sadd(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    is_set(draft, args[1])?;
    let members = args[2..].iter();
    let new = members.filter(|member| add(args[1], member, draft, env));
    reply.integer(new.count() as i64);
    Ok(())
}

/// `SISMEMBER key member`
pub(crate) fn sismember(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    is_set(draft, args[1])?;
    reply.integer(has_member(draft, args[1], args[2]).into());
    Ok(())
}

/// `SMISMEMBER key member [member ...]`
pub(crate) fn smismember(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    is_set(draft, args[1])?;
    reply.array(args.len() - 2);
    for member in &args[2..] {
        reply.integer(has_member(draft, args[1], member).into());
    }
    Ok(())
}

/// `SMEMBERS key`
pub(crate) fn smembers(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    is_set(draft, args[1])?;
    reply.set(draft.element_count(args[1], Kind::Set));
    SET.visit(draft, args[1], |member, _| reply.bulk(member));
    Ok(())
}

/// `SMOVE source destination member`
pub(crate) fn smove(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (source, target, member) = (args[1], args[2], args[3]);
    // As in Redis, the type of the target does not matter while there is no source.
    let moves = is_set(draft, source)? && {
        is_set(draft, target)?;
        has_member(draft, source, member)
    };
    if moves && source != target {
        draft.remove(source, Kind::Set, member);
        add(target, member, draft, env);
    }
    reply.integer(moves.into());
    Ok(())
}
