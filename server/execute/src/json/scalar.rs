//! Commands that change numbers, strings and booleans.

use super::arithmetic::Arithmetic;
use super::expand::write_number;
use super::failure::{Failure, Result};
use super::matches::{Call, answer, answer_all, count};
use super::packed::Packed;
use super::path::Path;
use super::value::{Shape, Value, number, type_name, unquote};
use tandem_merge::{Kind, split_json};
use tandem_proto::{Protocol, Reply};

/// `JSON.NUMINCRBY | JSON.NUMMULTBY | JSON.NUMPOWBY key path number`
pub(super) fn calculate(
    call: &mut Call<'_, '_, '_>,
    arithmetic: Arithmetic,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result {
    // The operand matters only if a number matches.
    let operand = Value::parse(args[3]);
    let path = Path::parse(args[2])?;
    let names = call.change_each(&path, Shape::Number, |edit, node| {
        let operand = operand.as_ref().map_err(Failure::clone)?.head();
        let parent = node.parent.as_ref().map(|parent| parent.item.shape());
        let outcome = arithmetic.apply(node.item.text(), operand, parent)?;
        match outcome.increment {
            Some(delta) => edit.increment(node, delta, outcome.value.head())?,
            None => edit.replace(node, &Packed::of(&outcome.value))?,
        }
        Ok(node.cell_name())
    })?;
    // The reply has the sums as every reader gets them.
    let stored = |name: Vec<u8>| {
        let cell = call.draft.element(call.key, Kind::Json, &name)?;
        Some(split_json(&cell).1.to_vec())
    };
    let texts: Vec<_> = names
        .into_iter()
        .map(|name| name.and_then(stored))
        .collect();
    if reply.protocol() == Protocol::Resp3 {
        answer_all(texts, reply, |reply, text| {
            write_number(reply, number(&text));
        });
    } else if path.is_legacy {
        answer(
            (&path, "does not contains a number"),
            texts,
            reply,
            |reply, text| reply.bulk(&text),
        )?;
    } else {
        let texts: Vec<_> = texts
            .iter()
            .map(|text| text.as_deref().unwrap_or(b"null"))
            .collect();
        reply.bulk(&[&b"["[..], &texts.join(&b','), b"]"].concat());
    }
    Ok(())
}

/// `JSON.STRAPPEND key [path] string`
pub(super) fn strappend(
    call: &mut Call<'_, '_, '_>,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result {
    let (path, text) = match args {
        [_, _, path, text, ..] => (Path::parse(path)?, *text),
        _ => (Path::or_root(None)?, args[2]),
    };
    let suffix = Value::parse(text);
    let lengths = call.change_each(&path, Shape::String, |edit, node| {
        let suffix = suffix.as_ref().map_err(Failure::clone)?.head();
        let (Some(old), Some(suffix)) = (
            node.item.text().strip_suffix(b"\""),
            suffix.strip_prefix(b"\""),
        ) else {
            return Err(Failure::wrong_type("string", type_name(suffix)));
        };
        let new = [old, suffix].concat();
        edit.replace(node, &Packed::of_canonical(&new))?;
        Ok(unquote(&new).len())
    })?;
    answer((&path, "not a string"), lengths, reply, count)
}

/// `JSON.TOGGLE key path`
pub(super) fn toggle(call: &mut Call<'_, '_, '_>, args: &[&[u8]], reply: &mut Reply<'_>) -> Result {
    let path = Path::parse(args[2])?;
    let values = call.change_each(&path, Shape::Boolean, |edit, node| {
        let new = node.item.text() != b"true";
        edit.replace(node, &Packed::of_canonical(new.to_string().as_bytes()))
            .map(|()| new)
    })?;
    answer((&path, "not a bool"), values, reply, |reply, value| {
        if path.is_legacy {
            reply.bulk(value.to_string().as_bytes());
        } else {
            reply.integer(value.into());
        }
    })
}
