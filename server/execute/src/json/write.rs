//! Commands that set, merge and remove values of any type.

use super::document::{Document, Node};
use super::edit::{Changes, Edit};
use super::failure::{Failure, Result};
use super::matches::{Call, count, distinct, outermost};
use super::path::{Path, Segment, Selector};
use super::precision::PRECISIONS;
use super::read::check_format;
use super::select::{select, select_parents};
use super::value::{Shape, Value, number};
use crate::argument::{is, keyword};
use crate::collection::holds;
use crate::env::Env;
use crate::refusal::Refusal;
use std::collections::BTreeSet;
use std::rc::Rc;
use tandem_merge::record::{RECORD_BYTES_MAX, TooLarge};
use tandem_merge::{Draft, Kind};
use tandem_proto::Reply;

/// How a value is written at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Set,
    /// `NX`
    IfMissing,
    /// `XX`
    IfPresent,
    Merge,
}

/// Plans a write. There are no changes if the path or the mode does not allow one.
fn plan(
    draft: &Draft<'_>,
    key: &[u8],
    path: &Path<'_>,
    value: &Value,
    mode: Mode,
) -> Result<Changes> {
    let Some(document) = Document::open(draft, key)? else {
        return match mode {
            Mode::IfPresent => Ok(Changes::default()),
            _ if path.is_root() => Changes::whole(value),
            _ => Err(Failure::new("new objects must be created at the root")),
        };
    };
    let (mut edit, nodes) = (Edit::new(&document, draft, key), select(&document, path)?);
    match mode {
        Mode::Set | Mode::IfMissing | Mode::Merge if nodes.is_empty() => {
            add(&mut edit, path, value)?;
        }
        Mode::IfMissing => {}
        Mode::Set | Mode::IfPresent => outermost(nodes)
            .iter()
            .try_for_each(|node| edit.replace(node, value))?,
        Mode::Merge => {
            if nodes.len() > 1 {
                document.spend(nodes.len() * value.count())?;
                edit.expect_nesting();
            }
            distinct(nodes)
                .iter()
                .rev()
                .try_for_each(|node| patch(&mut edit, node, value))?;
        }
    }
    edit.finish()
}

/// Adds the member that a path names, if its object exists.
fn add(edit: &mut Edit<'_, '_>, path: &Path<'_>, value: &Value) -> Result {
    let names_one = |segment: &Segment| match &segment.selector {
        Selector::Names(names) => !segment.descends && names.len() == 1,
        Selector::Indexes(indexes) => !segment.descends && indexes.len() == 1,
        _ => false,
    };
    let is_static = path.segments.iter().all(names_one);
    let Some(last) = path.segments.last().filter(|_| is_static) else {
        return Err(Failure::not_static());
    };
    let Selector::Names(names) = &last.selector else {
        return Err(Failure::no_element());
    };
    let parent = select_parents(edit.document, path)?
        .pop()
        .filter(|node| node.item.shape() == Shape::Object);
    parent.map_or(Ok(()), |object| edit.add_member(&object, &names[0], value))
}

/// Applies a merge patch (RFC 7396).
fn patch<'d>(edit: &mut Edit<'d, '_>, node: &Rc<Node<'d>>, value: &Value) -> Result {
    let (Value::Object(members), Shape::Object) = (value, node.item.shape()) else {
        return edit.replace(node, &without_nulls(value));
    };
    for (name, value) in &**members {
        let member = edit
            .document
            .member(node.item, name.as_bytes())
            .map(|item| node.child(item));
        match (member, Shape::of(value.head())) {
            (Some(member), Shape::Null) => edit.remove(&member)?,
            (Some(member), _) => patch(edit, &member, value)?,
            (None, Shape::Null) => {}
            (None, _) => edit.add_member(node, name, &without_nulls(value))?,
        }
    }
    Ok(())
}

/// Returns the result of a merge patch on nothing.
fn without_nulls(value: &Value) -> Value {
    let Value::Object(members) = value else {
        return value.clone();
    };
    let kept = members
        .iter()
        .filter(|(_, value)| Shape::of(value.head()) != Shape::Null);
    Value::Object(Box::new(
        kept.map(|(name, value)| (name.clone(), without_nulls(value)))
            .collect(),
    ))
}

fn ok_or_null(is_done: bool, reply: &mut Reply<'_>) {
    if is_done { reply.ok() } else { reply.null() }
}

/// `JSON.SET key path value [NX | XX] [FPHA type]`
pub(super) fn set(call: &mut Call<'_, '_, '_>, args: &[&[u8]], reply: &mut Reply<'_>) -> Result {
    let (mut mode, mut precision, mut options) = (Mode::Set, None, args[4..].iter());
    while let Some(option) = options.next() {
        if is(option, "format") {
            check_format(options.next())?;
        } else if is(option, "fpha") {
            let name = options.next().ok_or(Refusal::Syntax)?;
            precision =
                Some(keyword(name, PRECISIONS).ok_or_else(|| Failure::new("invalid FPHA type"))?);
        } else {
            let condition = keyword(option, [("nx", Mode::IfMissing), ("xx", Mode::IfPresent)]);
            mode = condition
                .filter(|_| mode == Mode::Set)
                .ok_or(Refusal::Syntax)?;
        }
    }
    let (path, mut value) = (Path::parse(args[2])?, Value::parse(args[3])?);
    precision.map_or(Ok(()), |precision| precision.round_arrays(&mut value))?;
    let changes = plan(call.draft, call.key, &path, &value, mode)?;
    changes.apply(call.key, call.draft, call.env);
    ok_or_null(!changes.is_empty(), reply);
    Ok(())
}

/// `JSON.MERGE key path value`
pub(super) fn merge(call: &mut Call<'_, '_, '_>, args: &[&[u8]], reply: &mut Reply<'_>) -> Result {
    let (path, value) = (Path::parse(args[2])?, Value::parse(args[3])?);
    let changes = plan(call.draft, call.key, &path, &value, Mode::Merge)?;
    // A patch may change nothing.
    let has_match = |document| Ok::<_, Failure>(!select(&document, &path)?.is_empty());
    let is_done = !changes.is_empty()
        || Document::open(call.draft, call.key)?.map_or(Ok(false), has_match)?;
    changes.apply(call.key, call.draft, call.env);
    ok_or_null(is_done, reply);
    Ok(())
}

/// `JSON.MSET key path value [key path value ...]`
pub(super) fn mset(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Result {
    let (triples, []) = args[1..].as_chunks::<3>() else {
        return Err(Refusal::Arity("json.mset").into());
    };
    let (mut writes, mut bytes) = (Vec::new(), 0);
    for [key, path, value] in triples {
        let (path, value) = (Path::parse(path)?, Value::parse(value)?);
        let changes = plan(draft, key, &path, &value, Mode::Set)?;
        bytes += changes.bytes();
        if bytes > RECORD_BYTES_MAX {
            return Err(Refusal::TooLarge(TooLarge { bytes }).into());
        }
        writes.push(Write {
            key,
            path,
            value,
            changes,
        });
    }
    plan_repeated_keys(&mut writes, draft, env)?;
    for write in &writes {
        write.changes.apply(write.key, draft, env);
    }
    ok_or_null(writes.iter().all(|write| !write.changes.is_empty()), reply);
    Ok(())
}

/// One of the writes of `JSON.MSET`.
struct Write<'a> {
    key: &'a [u8],
    path: Path<'a>,
    value: Value,
    changes: Changes,
}

/// Plans the later writes to a key again, because an earlier one may change what their paths match. That can fail, so
/// the earlier ones are applied to a copy of the draft.
fn plan_repeated_keys(writes: &mut [Write<'_>], draft: &Draft<'_>, env: &Env<'_>) -> Result {
    let mut seen = BTreeSet::new();
    let mut repeated = BTreeSet::new();
    for write in &*writes {
        if !seen.insert(write.key) {
            repeated.insert(write.key);
        }
    }
    let mut trial = draft.trial(repeated.iter().copied());
    let mut written = BTreeSet::new();
    for write in writes.iter_mut().filter(|it| repeated.contains(it.key)) {
        if !written.insert(write.key) {
            write.changes = match plan(&trial, write.key, &write.path, &write.value, Mode::Set) {
                // As in Redis, a write whose target was removed by an earlier one is skipped.
                Err(miss) if miss == Failure::not_static() || miss == Failure::no_element() => {
                    Changes::default()
                }
                planned => planned?,
            };
        }
        write.changes.apply(write.key, &mut trial, env);
        trial.admit(&[], 0).map_err(Refusal::TooLarge)?;
    }
    Ok(())
}

/// `JSON.DEL key [path]`. As in Redis 8, a document that becomes empty is deleted.
pub(super) fn del(call: &mut Call<'_, '_, '_>, args: &[&[u8]], reply: &mut Reply<'_>) -> Result {
    let path = Path::or_root(args.get(2))?;
    let (mut removed, mut is_emptied) = (
        holds(call.draft, call.key, Kind::Json)?.into(),
        path.is_root(),
    );
    if removed > 0 && !is_emptied {
        (removed, is_emptied) = call.edit(|edit| {
            let nodes = outermost(select(edit.document, &path)?);
            let top = nodes
                .iter()
                .filter(|node| node.ancestors().count() == 1)
                .count();
            let is_emptied =
                top > 0 && top == edit.document.children(edit.document.root().item).len();
            nodes
                .iter()
                .filter(|_| !is_emptied)
                .try_for_each(|node| edit.remove(node))?;
            Ok((nodes.len(), is_emptied))
        })?;
    }
    if is_emptied {
        call.draft.delete(call.key);
    }
    count(reply, removed);
    Ok(())
}

/// `JSON.CLEAR key [path]`
pub(super) fn clear(call: &mut Call<'_, '_, '_>, args: &[&[u8]], reply: &mut Reply<'_>) -> Result {
    let path = Path::or_root(args.get(2))?;
    let cleared = call.edit(|edit| {
        let mut nodes = select(edit.document, &path)?;
        let is_nonzero = |text| number(text).is_some_and(|number| number.as_float() != 0.0);
        nodes.retain(|node| {
            is_nonzero(node.item.text()) || edit.document.children(node.item).len() > 0
        });
        let nodes = outermost(nodes);
        for node in &nodes {
            let empty = match node.item.shape() {
                Shape::Array => Value::Array(Vec::new()),
                Shape::Object => Value::Object(Box::default()),
                _ => Value::scalar("0"),
            };
            edit.replace(node, &empty)?;
        }
        Ok(nodes.len())
    })?;
    count(reply, cleared);
    Ok(())
}
