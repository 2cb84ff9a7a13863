//! SINTER, SUNION, SDIFF, their STORE forms and SINTERCARD.

use super::{has_member, is_set};
use crate::argument::{NUMKEYS, integer_from, is, or_unlimited};
use crate::collection::is_intset;
use crate::refusal::{Done, Refusal};
use std::collections::HashSet;
use tandem_merge::{Draft, Kind};
use tandem_proto::{Reply, number};

/// An operation on several sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SetOperation {
    /// The members that all sets have.
    Intersection,
    /// The members that any set has.
    Union,
    /// The members of the first set that no other has.
    Difference,
}

/// `SINTER | SUNION | SDIFF key [key ...]`
pub(crate) fn answer(
    operation: SetOperation,
    args: &[&[u8]],
    draft: &Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let mut members = members(operation, &args[1..], draft)?;
    if is_intset(members.len(), members.iter().copied()) {
        members.sort_by_cached_key(|member| number::parse_i64(member));
    }
    reply.set(members.len());
    for member in members {
        reply.bulk(member);
    }
    Ok(())
}

/// `SINTERSTORE | SUNIONSTORE | SDIFFSTORE destination key [key ...]`
pub(crate) fn store(
    operation: SetOperation,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let target = args[1];
    let members = members(operation, &args[2..], draft)?;
    draft.admit(target, members.iter().map(|member| member.len()).sum())?;
    // The target may be one of the sources.
    let members: Vec<Vec<u8>> = members.into_iter().map(<[u8]>::to_vec).collect();
    draft.delete(target);
    for member in &members {
        draft.put(target, Kind::Set, member, &[]);
    }
    reply.integer(members.len() as i64);
    Ok(())
}

/// `SINTERCARD numkeys key [key ...] [LIMIT limit]`
pub(crate) fn sintercard(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let count = integer_from(1, args[1], NUMKEYS)?;
    let (keys, options) = args[2..].split_at_checked(count).ok_or(Refusal::Message(
        "Number of keys can't be greater than number of args",
    ))?;
    // 0 stands for no limit.
    let (mut limit, mut options) = (0, options);
    while let [name, value, rest @ ..] = options
        && is(name, "limit")
    {
        limit = integer_from(0, value, "LIMIT can't be negative")?;
        options = rest;
    }
    if !options.is_empty() {
        return Err(Refusal::Syntax);
    }
    check_types(keys, draft)?;
    let count = intersection(keys, draft).take(or_unlimited(limit)).count();
    reply.integer(count as i64);
    Ok(())
}

fn check_types(keys: &[&[u8]], draft: &Draft<'_>) -> Done {
    keys.iter().try_for_each(|key| is_set(draft, key).map(drop))
}

fn members<'d>(
    operation: SetOperation,
    keys: &[&[u8]],
    draft: &'d Draft<'_>,
) -> Result<Vec<&'d [u8]>, Refusal> {
    check_types(keys, draft)?;
    Ok(match operation {
        SetOperation::Intersection => intersection(keys, draft).collect(),
        SetOperation::Union => {
            let mut seen = HashSet::new();
            let all = keys.iter().flat_map(|key| draft.elements(key, Kind::Set));
            let members = all.map(|(member, _)| member);
            members.filter(|member| seen.insert(*member)).collect()
        }
        SetOperation::Difference => {
            let has = |member: &[u8]| keys[1..].iter().any(|key| has_member(draft, key, member));
            let first = draft.elements(keys[0], Kind::Set);
            let members = first.map(|(member, _)| member);
            members.filter(|member| !has(member)).collect()
        }
    })
}

/// Returns the intersection, by looking up each member of the smallest set in the others.
fn intersection<'d>(keys: &[&[u8]], draft: &'d Draft<'_>) -> impl Iterator<Item = &'d [u8]> {
    let count = |key: &&&[u8]| draft.element_count(key, Kind::Set);
    let smallest = *keys.iter().min_by_key(count).unwrap_or(&&[][..]);
    let members = draft
        .elements(smallest, Kind::Set)
        .map(|(member, _)| member);
    members.filter(move |member| {
        let mut others = keys.iter().filter(|key| **key != smallest);
        others.all(|key| has_member(draft, key, member))
    })
}
