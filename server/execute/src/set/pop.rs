//! SPOP: removes random members and returns them. The record lists the chosen members.

use super::is_set;
use crate::argument::{POSITIVE, integer_from};
use crate::env::Env;
use crate::random::distinct;
use crate::refusal::{Done, Refusal};
use tandem_merge::{Draft, Kind};
use tandem_proto::Reply;

/// `SPOP key [count]`
pub(crate) fn spop(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &mut Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let key = args[1];
    let count = match args[2..] {
        [] => None,
        [count] => Some(integer_from(0, count, POSITIVE)?),
        _ => return Err(Refusal::Syntax),
    };
    is_set(draft, key)?;
    let elements = draft.by_hash(key, Kind::Set);
    let chosen = distinct(elements.len(), count.unwrap_or(1), env);
    let takes_all = chosen.len() == elements.len();
    let members = chosen.into_iter().filter_map(|index| elements.at(index));
    let members: Vec<Vec<u8>> = members.map(|(member, _)| member.to_vec()).collect();
    drop(elements);
    match (count, members.is_empty()) {
        (Some(_), _) => reply.set(members.len()),
        (None, true) => reply.null(),
        (None, false) => {}
    }
    if takes_all {
        draft.drain(key);
    }
    for member in &members {
        reply.bulk(member);
        draft.remove(key, Kind::Set, member);
    }
    Ok(())
}
