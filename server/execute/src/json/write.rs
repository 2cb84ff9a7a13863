//! Commands that set, merge and remove values of any type.

use super::changes::Changes;
use super::document::{Document, Node};
use super::edit::{Edit, whole};
use super::failure::{Failure, Result};
use super::matches::{Call, count, distinct, find_again, outermost};
use super::packed::Packed;
use super::path::{Path, Segment, Selector};
use super::precision::PRECISIONS;
use super::read::check_format;
use super::scan;
use super::select::{select, select_parents};
use super::value::{Shape, number, unquote};
use crate::argument::{is, keyword};
use crate::collection::holds;
use crate::refusal::Refusal;
use std::rc::Rc;
use tandem_merge::{Draft, Kind};
use tandem_proto::Reply;

/// How a value is written at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Set,
    /// `NX`
    IfMissing,
    /// `XX`
    IfPresent,
}

/// Plans a write. There are no changes if the path or the mode does not allow one.
pub(super) fn plan(
    draft: &Draft<'_>,
    key: &[u8],
    path: &Path<'_>,
    value: &Packed,
    mode: Mode,
) -> Result<Changes> {
    match (holds(draft, key, Kind::Json)?, mode) {
        (false, Mode::IfPresent) => return Ok(Changes::default()),
        (false, _) | (true, Mode::Set | Mode::IfPresent) if path.is_root() => {
            return whole(value, draft, key);
        }
        _ => {}
    }
    let document = Document::open(draft, key)?
        .ok_or_else(|| Failure::new("new objects must be created at the root"))?;
    let mut edit = Edit::new(&document, draft, key);
    let nodes = select(&document, path)?;
    match mode {
        Mode::Set | Mode::IfMissing if nodes.is_empty() => {
            if let Some((object, name)) = new_member(&document, path)? {
                edit.add_member(&object, name, value)?;
            }
        }
        Mode::IfMissing => {}
        Mode::Set | Mode::IfPresent => outermost(nodes)
            .iter()
            .try_for_each(|node| edit.replace(node, value))?,
    }
    edit.finish()
}

/// Returns the object and the name of the member that a path without a match would add, if that object exists.
pub(super) fn new_member<'d, 'p>(
    document: &'d Document<'_>,
    path: &'p Path<'_>,
) -> Result<Option<(Rc<Node<'d>>, &'p str)>> {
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
    let parent = select_parents(document, path)?
        .pop()
        .filter(|node| node.item.shape() == Shape::Object);
    Ok(parent.map(|object| (object, names[0].as_str())))
}

/// Applies a merge patch (RFC 7396).
fn patch(edit: &mut Edit<'_, '_>, node: &Rc<Node<'_>>, json: &[u8]) -> Result {
    let on_nothing = |json: &[u8]| {
        let mut kept = Vec::with_capacity(json.len());
        append_without_nulls(json, &mut kept);
        Packed::of_canonical(&kept)
    };
    if [Shape::of(json), node.item.shape()] != [Shape::Object; 2] {
        return edit.replace(node, &on_nothing(json));
    }
    for (quoted, value) in scan::children(json) {
        let name = unquote(quoted);
        match (node.member(&name), Shape::of(value)) {
            (Some(member), Shape::Null) => edit.remove(&member)?,
            (Some(member), _) => patch(edit, &member, value)?,
            (None, Shape::Null) => {}
            (None, _) => {
                edit.add_member(node, &String::from_utf8_lossy(&name), &on_nothing(value))?;
            }
        }
    }
    Ok(())
}

/// Appends the result of a merge patch on nothing.
fn append_without_nulls(json: &[u8], out: &mut Vec<u8>) {
    if Shape::of(json) != Shape::Object {
        return out.extend_from_slice(json);
    }
    out.push(b'{');
    for (quoted, value) in scan::children(json).filter(|it| Shape::of(it.1) != Shape::Null) {
        out.extend_from_slice(quoted);
        out.push(b':');
        append_without_nulls(value, out);
        out.push(b',');
    }
    out.pop_if(|byte| *byte == b',');
    out.push(b'}');
}

pub(super) fn ok_or_null(is_done: bool, reply: &mut Reply<'_>) {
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
    let path = Path::parse(args[2])?;
    let value = match precision {
        Some(precision) => Packed::rounded(args[3], precision)?,
        None => Packed::parse(args[3])?,
    };
    let changes = plan(call.draft, call.key, &path, &value, mode)?;
    changes.apply(call.key, call.draft, call.env);
    ok_or_null(!changes.is_empty(), reply);
    Ok(())
}

/// `JSON.MERGE key path value`
pub(super) fn merge(call: &mut Call<'_, '_, '_>, args: &[&[u8]], reply: &mut Reply<'_>) -> Result {
    let path = Path::parse(args[2])?;
    let value = Packed::parse(args[3])?;
    let mut steps = plan_merge(call, &path, &value)?;
    let mut is_done = !steps.is_empty();
    if !is_done {
        let changes = plan(call.draft, call.key, &path, &value, Mode::Set)?;
        is_done = !changes.is_empty();
        steps.push(changes);
    }
    for changes in &steps {
        changes.apply(call.key, call.draft, call.env);
    }
    ok_or_null(is_done, reply);
    Ok(())
}

/// Returns the steps that patch all matches. As in Redis, a match inside another one sees the patch of that one.
fn plan_merge(call: &Call<'_, '_, '_>, path: &Path<'_>, value: &Packed) -> Result<Vec<Changes>> {
    let draft = &*call.draft;
    let Some(document) = Document::open(draft, call.key)? else {
        return Ok(Vec::new());
    };
    let nodes = distinct(select(&document, path)?);
    if nodes.is_empty() {
        return Ok(Vec::new());
    }
    let json = value.to_text();
    document.spend((nodes.len() - 1) * (json.len() / 16))?;
    if outermost(nodes.clone()).len() == nodes.len() {
        let mut edit = Edit::new(&document, draft, call.key);
        nodes
            .iter()
            .try_for_each(|node| patch(&mut edit, node, &json))?;
        return Ok(vec![edit.finish()?]);
    }
    let mut trial = draft.trial([call.key]);
    let mut steps = Vec::new();
    for node in &nodes {
        let changes = {
            let current = Document::unlimited(&trial, call.key);
            let mut edit = Edit::new(&current, &trial, call.key);
            if let Some(target) = find_again(&current, node) {
                patch(&mut edit, &target, &json)?;
            }
            edit.finish()?
        };
        document.spend(changes.bytes() / 16)?;
        changes.apply(call.key, &mut trial, call.env);
        trial.admit(&[], 0).map_err(Refusal::TooLarge)?;
        steps.push(changes);
    }
    Ok(steps)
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
                .filter(|node| node.outwards().count() == 2)
                .count();
            let is_emptied = top > 0 && top == edit.document.root().children().len();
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
    if args.len() > 3 {
        return Err(Refusal::Arity("json.clear").into());
    }
    let path = Path::or_root(args.get(2))?;
    let cleared = call.edit(|edit| {
        let mut nodes = select(edit.document, &path)?;
        let is_nonzero = |text| number(text).is_some_and(|number| number.as_float() != 0.0);
        nodes.retain(|node| is_nonzero(node.item.text()) || node.children().len() > 0);
        let nodes = outermost(nodes);
        for node in &nodes {
            let empty = match node.item.shape() {
                Shape::Array => "[]",
                Shape::Object => "{}",
                _ => "0",
            };
            edit.replace(node, &Packed::of_canonical(empty.as_bytes()))?;
        }
        Ok(nodes.len())
    })?;
    count(reply, cleared);
    Ok(())
}
