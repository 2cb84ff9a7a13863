//! Commands that read a document.

use super::document::{Document, Node};
use super::expand::{Expansion, write_number};
use super::failure::{Failure, Result};
use super::matches::count;
use super::path::Path;
use super::render::{Format, Renderer, check_size, compact};
use super::select::{from_end, select};
use super::value::{Shape, Value, is_same_head, number, type_name, unquote};
use crate::argument::{integer, is};
use crate::refusal::Refusal;
use std::rc::Rc;
use tandem_merge::Draft;
use tandem_proto::{Protocol, Reply};

/// Returns the JSON for the matches of one path, or an object with those of several.
fn render(document: &Document<'_>, paths: &[Path<'_>], format: Format<'_>) -> Result<Vec<u8>> {
    let is_legacy = paths.iter().all(|path| path.is_legacy);
    let write = |renderer: &mut Renderer<'_, '_>, path: &Path<'_>| {
        let nodes = select(document, path)?;
        if is_legacy {
            renderer.value(nodes.first().ok_or_else(|| path.missing(""))?)
        } else {
            renderer.array(&nodes)
        }
    };
    let mut renderer = Renderer::new(document, format);
    if let [only] = paths {
        write(&mut renderer, only)?;
    } else {
        let mut seen = std::collections::BTreeSet::new();
        let paths: Vec<_> = paths.iter().filter(|path| seen.insert(path.text)).collect();
        renderer.enclose(*b"{}", &paths, |renderer, path| {
            renderer.name(path.text.as_bytes());
            write(renderer, path)
        })?;
    }
    Ok(renderer.out)
}

/// Writes an array of matches for each path, in the types of RESP3.
fn expand(
    document: &Document<'_>,
    paths: &[Path<'_>],
    expansion: Expansion,
    format: Format<'_>,
    reply: &mut Reply<'_>,
) -> Result {
    let format = match expansion {
        Expansion::Scalars => format,
        Expansion::All => Format::default(),
    };
    let start = reply.written().len();
    reply.array(paths.len());
    for path in paths {
        let nodes = select(document, path)?;
        reply.array(nodes.len());
        for node in &nodes {
            let mut renderer = Renderer::new(document, format);
            renderer.value(node)?;
            check_size(reply.written().len() - start + renderer.out.len())?;
            expansion.write(&renderer.out, reply);
        }
    }
    Ok(())
}

/// Checks the option `FORMAT` of a write, which must name JSON text.
pub(super) fn check_format(name: Option<&&[u8]>) -> Result {
    let is_text = name.is_some_and(|name| is(name, "string") || is(name, "json"));
    is_text
        .then_some(())
        .ok_or_else(|| Failure::new("only FORMAT STRING is supported"))
}

/// `JSON.GET key [INDENT indent] [NEWLINE newline] [SPACE space] [FORMAT format] [path ...]`
pub(super) fn get(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Result {
    let mut format = Format::default();
    let mut expansion = None;
    let mut paths = Vec::new();
    let mut rest = args[2..].iter();
    while let Some(word) = rest.next() {
        let mut value = || rest.next().copied().ok_or(Refusal::Arity("json.get"));
        match word {
            _ if is(word, "indent") => format.indent = value()?,
            _ if is(word, "newline") => format.newline = value()?,
            _ if is(word, "space") => format.space = value()?,
            _ if is(word, "format") => {
                expansion = Expansion::parse(value()?, "string", reply.protocol())?;
            }
            // Asks for characters beyond ASCII as they are, which is the only form here.
            _ if is(word, "noescape") => {}
            _ => paths.push(Path::parse(word)?),
        }
    }
    if paths.is_empty() {
        paths.push(Path::or_root(None)?);
    }
    match (Document::open(draft, args[1])?, expansion) {
        (Some(document), None) => reply.bulk(&render(&document, &paths, format)?),
        (Some(document), Some(expansion)) => expand(&document, &paths, expansion, format, reply)?,
        (None, _) => reply.null(),
    }
    Ok(())
}

/// `JSON.MGET key [key ...] path`
pub(super) fn mget(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Result {
    let (keys, paths) = (&args[1..args.len() - 1], [Path::or_root(args.last())?]);
    let start = reply.written().len();
    reply.array(keys.len());
    for key in keys {
        check_size(reply.written().len() - start)?;
        let document = Document::open(draft, key).ok().flatten();
        match document.map(|document| render(&document, &paths, Format::default())) {
            Some(Ok(text)) => reply.bulk(&text),
            Some(Err(failure)) if failure != paths[0].missing("") => return Err(failure),
            _ => reply.null(),
        }
    }
    Ok(())
}

/// A question about each match of a path.
pub(super) struct Question {
    /// The type that it applies to, with its name; `None` for any.
    shape: Option<(Shape, &'static str)>,
    /// Whether an older path without a match is answered with null, and not with an error.
    may_miss: bool,
    answer: fn(&Document<'_>, &Rc<Node<'_>>, &mut Reply<'_>) -> Result,
}

const fn about(shape: Shape, name: &'static str, may_miss: bool) -> Question {
    Question {
        shape: Some((shape, name)),
        may_miss,
        answer: length,
    }
}

pub(super) const STRLEN: Question = about(Shape::String, "string", false);
pub(super) const ARRLEN: Question = about(Shape::Array, "array", false);
pub(super) const OBJLEN: Question = about(Shape::Object, "object", true);
pub(super) const OBJKEYS: Question = Question {
    answer: names,
    ..OBJLEN
};
pub(super) const RESP: Question = Question {
    shape: None,
    may_miss: false,
    answer: as_resp,
};
const TYPE: Question = Question {
    shape: None,
    may_miss: true,
    answer: type_of,
};
const MEMORY: Question = Question {
    answer: size,
    ..RESP
};

/// `JSON.STRLEN | JSON.ARRLEN | JSON.OBJLEN | JSON.OBJKEYS | JSON.RESP key [path]`
pub(super) fn ask(
    question: &Question,
    args: &[&[u8]],
    draft: &Draft<'_>,
    reply: &mut Reply<'_>,
) -> Result {
    let path = Path::or_root(args.get(2))?;
    match Document::open(draft, args[1])? {
        Some(document) => answer_each(question, &document, &path, reply, |node, reply| {
            (question.answer)(&document, node, reply)
        }),
        None if !path.is_legacy && question.shape.is_some() => Err(Failure::no_key()),
        None => {
            reply.null();
            Ok(())
        }
    }
}

fn answer_each(
    question: &Question,
    document: &Document<'_>,
    path: &Path<'_>,
    reply: &mut Reply<'_>,
    answer: impl Fn(&Rc<Node<'_>>, &mut Reply<'_>) -> Result,
) -> Result {
    let mut nodes = select(document, path)?;
    let start = reply.written().len();
    match (path.is_legacy, nodes.is_empty()) {
        (false, _) => reply.array(nodes.len()),
        (true, false) => nodes.truncate(1),
        (true, true) if question.may_miss => reply.null(),
        (true, true) => return Err(path.missing("")),
    }
    for node in &nodes {
        check_size(reply.written().len() - start)?;
        match question
            .shape
            .filter(|(shape, _)| *shape != node.item.shape())
        {
            None => answer(node, reply)?,
            Some((_, name)) if path.is_legacy => {
                return Err(Failure::wrong_type(name, type_name(node.item.text())));
            }
            Some(_) => reply.null(),
        }
    }
    Ok(())
}

/// `JSON.TYPE key [path]`
pub(super) fn types(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Result {
    if reply.protocol() == Protocol::Resp3 {
        reply.array(1);
    }
    ask(&TYPE, args, draft, reply)
}

/// `JSON.DEBUG MEMORY key [path]`
pub(super) fn memory(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Result {
    match (
        Document::open(draft, args[2])?,
        Path::or_root(args.get(3))?.is_legacy,
    ) {
        (Some(_), _) => return ask(&MEMORY, &args[1..], draft, reply),
        (None, true) => reply.integer(0),
        (None, false) => reply.array(0),
    }
    Ok(())
}

/// `JSON.ARRINDEX key path value [start [stop]]`
pub(super) fn arrindex(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Result {
    if args.len() > 6 {
        return Err(Refusal::Arity("json.arrindex").into());
    }
    let bound = |at: usize| args.get(at).map_or(Ok(0), |text| integer(text));
    let (path, wanted, start, stop) = (
        Path::parse(args[2])?,
        Value::parse(args[3])?,
        bound(4)?,
        bound(5)?,
    );
    let document = Document::open(draft, args[1])?.ok_or_else(|| path.missing(""))?;
    answer_each(&ARRLEN, &document, &path, reply, |array, reply| {
        let children = array.children();
        let (length, mut found) = (children.len(), -1);
        let stop = if stop == 0 {
            length as i64
        } else {
            from_end(stop, length).min(length as i64)
        };
        let first = from_end(start, length).min(length as i64 - 1).max(0);
        for (index, item) in (first..stop).zip(children.starting_at(first as usize)) {
            document.spend(1)?;
            if is_same_head(item.text(), wanted.head())
                && document.value(&array.child(item))? == wanted
            {
                found = index;
                break;
            }
        }
        reply.integer(found);
        Ok(())
    })
}

fn length(document: &Document<'_>, node: &Rc<Node<'_>>, reply: &mut Reply<'_>) -> Result {
    let length = match node.item.shape() {
        Shape::String => unquote(document.read(node.item)?).len(),
        _ => node.children().len(),
    };
    count(reply, length);
    Ok(())
}

fn names(document: &Document<'_>, node: &Rc<Node<'_>>, reply: &mut Reply<'_>) -> Result {
    reply.array(node.children().len());
    document.visit(node, |member| name(document, &member, reply))
}

fn name(document: &Document<'_>, member: &Node<'_>, reply: &mut Reply<'_>) -> Result {
    let name = member.item.label();
    reply.bulk(&name);
    document.spend(name.len() / 256)
}

#[expect(clippy::unnecessary_wraps, reason = "all answers have this result")]
fn type_of(_: &Document<'_>, node: &Rc<Node<'_>>, reply: &mut Reply<'_>) -> Result {
    reply.bulk(type_name(node.item.text()).as_bytes());
    Ok(())
}

fn size(document: &Document<'_>, node: &Rc<Node<'_>>, reply: &mut Reply<'_>) -> Result {
    count(reply, compact(document, node)?.len());
    Ok(())
}

fn as_resp(document: &Document<'_>, node: &Rc<Node<'_>>, reply: &mut Reply<'_>) -> Result {
    let text = document.read(node.item)?;
    let word = || String::from_utf8_lossy(text);
    match node.item.shape() {
        Shape::Null | Shape::Number => write_number(reply, number(text)),
        Shape::Boolean => reply.simple(&word()),
        Shape::String => reply.bulk(&unquote(text)),
        shape @ (Shape::Array | Shape::Object) => {
            reply.array(1 + node.children().len() * if shape == Shape::Object { 2 } else { 1 });
            reply.simple(&word());
            document.visit(node, |child| {
                if shape == Shape::Object {
                    name(document, &child, reply)?;
                }
                as_resp(document, &child, reply)
            })?;
        }
    }
    Ok(())
}
