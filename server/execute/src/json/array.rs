//! Commands that change arrays.

use super::expand::Expansion;
use super::failure::{Failure, Result};
use super::matches::{Call, answer, count, outermost};
use super::packed::Packed;
use super::path::Path;
use super::render::compact;
use super::select::{from_end, select};
use super::value::Shape;
use crate::argument::{integer, is};
use std::collections::BTreeSet;
use std::ops::Range;
use tandem_proto::Reply;

const WANTED: &str = "not an array";

/// Length of a position at which its array is saved again, which gives all elements short positions.
const POSITION_BYTES_MAX: usize = 256;
/// The same if that save could overrule concurrent changes.
const SHARED_POSITION_BYTES_MAX: usize = 2048;

/// `JSON.ARRAPPEND key path value...`, and with an index, `JSON.ARRINSERT key path index value...`
pub(super) fn insert(
    call: &mut Call<'_, '_, '_>,
    has_index: bool,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result {
    let (path, env) = (Path::parse(args[2])?, call.env);
    let index = has_index.then(|| integer(args[3])).transpose()?;
    let values = args[3 + usize::from(has_index)..]
        .iter()
        .map(|text| Packed::parse(text));
    let values = values.collect::<Result<Vec<_>>>()?;
    let bytes_max = if env.concurrency.is_possible() {
        SHARED_POSITION_BYTES_MAX
    } else {
        POSITION_BYTES_MAX
    };
    let mut crowded = BTreeSet::new();
    let lengths = call.change_each(&path, Shape::Array, |edit, array| {
        let children = array.children();
        let length = children.len();
        let index = index.map_or(Ok(length), |index| usize::try_from(from_end(index, length)));
        let index = index.ok().filter(|index| *index <= length);
        let index = index.ok_or_else(|| Failure::new("index out of bounds"))?;
        let left = index.checked_sub(1).and_then(|index| children.at(index));
        if edit.insert(array, [left, children.at(index)], &values, env)? > bytes_max {
            crowded.insert(array.prefix().to_vec());
        }
        Ok(length + values.len())
    })?;
    if !crowded.is_empty() {
        // An array that does not fit a record keeps its long positions.
        save_again(call, &path, &crowded).ok();
    }
    answer((&path, WANTED), lengths, reply, count)
}

/// Saves the matches of a path that have these prefixes.
fn save_again(
    call: &mut Call<'_, '_, '_>,
    path: &Path<'_>,
    prefixes: &BTreeSet<Vec<u8>>,
) -> Result {
    call.edit(|edit| {
        let mut arrays = select(edit.document, path)?;
        arrays.retain(|node| prefixes.contains(node.prefix()));
        outermost(arrays).iter().try_for_each(|array| {
            let json = compact(edit.document, array)?;
            edit.replace(array, &Packed::of_canonical(&json))
        })
    })
}

/// Returns the index of the element that is nearest to `index`.
fn nearest(index: i64, length: usize) -> usize {
    from_end(index, length).min(length as i64 - 1).max(0) as usize
}

/// `JSON.ARRPOP key [FORMAT format] [path [index]]`
pub(super) fn pop(call: &mut Call<'_, '_, '_>, args: &[&[u8]], reply: &mut Reply<'_>) -> Result {
    let (expansion, rest) = match &args[2..] {
        // With an index after it, `format` is the name of a member.
        [option, name, rest @ ..] if is(option, "format") && integer(name).is_err() => {
            (Expansion::parse(name, "strings", reply.protocol())?, rest)
        }
        rest => (None, rest),
    };
    let path = Path::or_root(rest.first())?;
    let index = rest.get(1).map_or(Ok(-1), |text| integer(text))?;
    if path.is_legacy && expansion.is_some() {
        return Err(Failure::new(
            "Legacy paths are supported only with FORMAT STRINGS; begin the path with $",
        ));
    }
    let popped = call.change_each(&path, Shape::Array, |edit, array| {
        let children = array.children();
        let Some(item) = children.at(nearest(index, children.len())) else {
            return Ok(None);
        };
        let element = array.child(item);
        edit.remove(&element)?;
        compact(edit.document, &element).map(Some)
    })?;
    answer((&path, WANTED), popped, reply, |reply, text| {
        match (text, expansion) {
            (Some(text), None) => reply.bulk(&text),
            (Some(text), Some(expansion)) => expansion.write(&text, reply),
            (None, _) => reply.null(),
        }
    })
}

/// Returns the indexes that `JSON.ARRTRIM` keeps.
pub(super) fn kept(start: i64, stop: i64, length: usize) -> Range<usize> {
    let start = from_end(start, length).clamp(0, length as i64) as usize;
    start..(nearest(stop, length) + 1).clamp(start, length)
}

/// `JSON.ARRTRIM key path start stop`
pub(super) fn trim(call: &mut Call<'_, '_, '_>, args: &[&[u8]], reply: &mut Reply<'_>) -> Result {
    let (path, start, stop) = (Path::parse(args[2])?, integer(args[3])?, integer(args[4])?);
    let lengths = call.change_each(&path, Shape::Array, |edit, array| {
        let children = array.children();
        let Range { start, end } = kept(start, stop, children.len());
        for item in children
            .starting_at(0)
            .take(start)
            .chain(children.starting_at(end))
        {
            edit.remove(&array.child(item))?;
        }
        Ok(end - start)
    })?;
    answer((&path, WANTED), lengths, reply, count)
}
