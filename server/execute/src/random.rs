//! HRANDFIELD, SRANDMEMBER, ZRANDMEMBER: random elements, each as likely as any other.

use crate::argument::{integer_between, is};
use crate::collection::{Collection, Values, holds};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use std::borrow::Cow;
use std::collections::BTreeSet;
use tandem_merge::{Draft, Elements, Kind};
use tandem_proto::{Protocol, Reply};

/// Most elements returned with repetition: a negative count can ask for more than there are.
const REPEATED_MAX: u64 = 1 << 24;
/// Limit of the draws from a hash with expired fields. About one in six succeeds at worst.
const DRAWS_PER_FIELD_MAX: usize = 64;

/// The name and value of a field.
type Field<'a> = (&'a [u8], Cow<'a, [u8]>);

/// `HRANDFIELD key [count [WITHVALUES]]`, `SRANDMEMBER key [count]`,
/// `ZRANDMEMBER key [count [WITHSCORES]]`
pub(crate) fn choose(
    collection: &Collection,
    args: &[&[u8]],
    draft: &Draft<'_>,
    env: &mut Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (key, kind) = (args[1], collection.kind);
    let Some(count) = args.get(2) else {
        if holds(draft, key, kind)?
            && let Some(candidates) = draft.candidates(key, kind)
            && let Some([(name, _)]) = draw_fields(&candidates, key, -1, draft, env).as_deref()
        {
            reply.bulk(name);
            return Ok(());
        }
        let elements = draft.by_hash(key, kind);
        let chosen = (!elements.is_empty()).then(|| env.below(elements.len()));
        match chosen.and_then(|index| elements.at(index)) {
            Some((name, _)) => reply.bulk(name),
            None => reply.null(),
        }
        return Ok(());
    };
    if collection.values == Values::None && args.len() > 3 {
        return Err(Refusal::Syntax);
    }
    let count = integer_between(count, -i64::MAX, i64::MAX)?;
    let values = shown_values(collection.values, &args[3..])?;
    let max = i64::MAX as u64 / if values == Values::None { 1 } else { 2 };
    if count.unsigned_abs() > max {
        return Err(Refusal::OutOfRange);
    }
    let is_empty = !holds(draft, key, kind)? || count == 0;
    if !is_empty && count < 0 && count.unsigned_abs() > REPEATED_MAX {
        return Err(Refusal::OutOfRange);
    }
    if !is_empty
        && let Some(candidates) = draft.candidates(key, kind)
        && let Some(drawn) = draw_fields(&candidates, key, count, draft, env)
    {
        let fields = drawn.iter().map(|(name, value)| (*name, &**value));
        answer(drawn.len(), fields, values, reply);
        return Ok(());
    }
    let elements = draft.by_hash(key, kind);
    let wanted = count.unsigned_abs() as usize;
    let chosen: Vec<usize> = if is_empty {
        Vec::new()
    } else if count < 0 {
        (0..wanted).map(|_| env.below(elements.len())).collect()
    } else {
        distinct(elements.len(), wanted, env).into_iter().collect()
    };
    // Redis returns a whole small hash in its order.
    let is_whole_hash = kind == Kind::Hash && count > 0 && wanted >= elements.len();
    let small = is_whole_hash
        .then(|| collection.small(draft, key))
        .flatten();
    let at = |index: usize| match &small {
        Some(small) => small.get(index).map(|(name, value)| (*name, &**value)),
        None => elements.at(index),
    };
    answer(
        chosen.len(),
        chosen.into_iter().filter_map(at),
        values,
        reply,
    );
    Ok(())
}

/// Draws from the candidates of a hash until enough of them are visible; a negative `count` allows repetitions. Returns
/// `None` if it is better to list the visible fields.
fn draw_fields<'a>(
    candidates: &'a Elements<'_>,
    key: &[u8],
    count: i64,
    draft: &'a Draft<'_>,
    env: &mut Env<'_>,
) -> Option<Vec<Field<'a>>> {
    let wanted = count.unsigned_abs() as usize;
    if candidates.is_empty() || wanted > draft.element_count(key, Kind::Hash) / 2 {
        return None;
    }
    let mut tried = BTreeSet::new();
    let draws = (0..wanted * DRAWS_PER_FIELD_MAX).map(|_| env.below(candidates.len()));
    let drawn: Vec<_> = draws
        .filter(|index| count < 0 || tried.insert(*index))
        .filter_map(|index| candidates.at(index))
        .filter_map(|(name, _)| Some((name, draft.element(key, Kind::Hash, name)?)))
        .take(wanted)
        .collect();
    (drawn.len() == wanted).then_some(drawn)
}

fn answer<'a>(
    count: usize,
    elements: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    values: Values,
    reply: &mut Reply<'_>,
) {
    // RESP3 has an array of pairs where RESP2 has a flat one.
    let is_paired = values != Values::None && reply.protocol() == Protocol::Resp3;
    let is_flat = values != Values::None && !is_paired;
    reply.array(count * if is_flat { 2 } else { 1 });
    for (name, value) in elements {
        if is_paired {
            reply.array(2);
        }
        reply.bulk(name);
        values.write(value, reply);
    }
}

/// Parses the option after the count, which selects the values in the reply.
fn shown_values(values: Values, options: &[&[u8]]) -> Result<Values, Refusal> {
    let word = match values {
        Values::Scores => "withscores",
        Values::Bytes | Values::None => "withvalues",
    };
    match options {
        [] => Ok(Values::None),
        [option] if is(option, word) => Ok(values),
        _ => Err(Refusal::Syntax),
    }
}

/// Returns `count` distinct random indexes below `size`, or all indexes if there are fewer. The time depends only on
/// `count` (R. Floyd's algorithm: J. Bentley, "Programming Pearls", CACM 30/9, 1987).
pub(crate) fn distinct(size: usize, count: usize, env: &mut Env<'_>) -> BTreeSet<usize> {
    let mut chosen = BTreeSet::new();
    if count >= size {
        return (0..size).collect();
    }
    for last in size - count..size {
        if !chosen.insert(env.below(last + 1)) {
            chosen.insert(last);
        }
    }
    chosen
}
