//! SINTER, SUNION, SDIFF, and their STORE and CARD forms.

use super::{has_member, is_set};
use crate::argument::{NUMKEYS, integer_from, is, or_unlimited};
use crate::collection::is_intset;
use crate::hyperloglog::estimate_distinct;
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

/// `SINTERCARD | SDIFFCARD numkeys key [key ...] [LIMIT limit]`, and `SUNIONCARD`, which also has `APPROX`.
pub(crate) fn count(
    operation: SetOperation,
    args: &[&[u8]],
    draft: &Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let count = integer_from(1, args[1], NUMKEYS)?;
    let (keys, mut options) = args[2..].split_at_checked(count).ok_or(Refusal::Message(
        "Number of keys can't be greater than number of args",
    ))?;
    let mut limit = usize::MAX;
    let mut is_approximate = false;
    while !options.is_empty() {
        match options {
            [name, value, rest @ ..] if is(name, "limit") => {
                limit = or_unlimited(integer_from(0, value, "LIMIT can't be negative")?);
                options = rest;
            }
            [name, rest @ ..] if is(name, "approx") && operation == SetOperation::Union => {
                is_approximate = true;
                options = rest;
            }
            _ => return Err(Refusal::Syntax),
        }
    }
    check_types(keys, draft)?;
    let count = match operation {
        SetOperation::Intersection => intersection(keys, draft).take(limit).count(),
        SetOperation::Union if is_approximate => {
            estimate_distinct(concatenation(keys, draft), limit)
        }
        SetOperation::Union => union(keys, draft).take(limit).count(),
        SetOperation::Difference => difference(keys, draft).take(limit).count(),
    };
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
        SetOperation::Union => union(keys, draft).collect(),
        SetOperation::Difference => difference(keys, draft).collect(),
    })
}

/// Returns the members of one set after the other, with repetitions.
fn concatenation<'d>(keys: &[&[u8]], draft: &'d Draft<'_>) -> impl Iterator<Item = &'d [u8]> {
    let elements = keys
        .iter()
        .flat_map(move |key| draft.elements(key, Kind::Set));
    elements.map(|(member, _)| member)
}

fn union<'d>(keys: &[&[u8]], draft: &'d Draft<'_>) -> impl Iterator<Item = &'d [u8]> {
    let mut seen = HashSet::new();
    concatenation(keys, draft).filter(move |member| seen.insert(*member))
}

fn difference<'d>(keys: &[&[u8]], draft: &'d Draft<'_>) -> impl Iterator<Item = &'d [u8]> {
    let first = concatenation(&keys[..1], draft);
    first.filter(move |member| !keys[1..].iter().any(|key| has_member(draft, key, member)))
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
