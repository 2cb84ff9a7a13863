//! Estimates whether a command visits much of a document, in about the time that it takes to find one value.

use super::array::kept;
use super::document::{Document, Node};
use super::failure::Result;
use super::path::{Path, Segment, Selector};
use super::select::select;
use super::taken::starting_with;
use super::value::{Shape, Value};
use crate::argument::integer;
use std::rc::Rc;
use tandem_merge::Draft;
use tandem_merge::document::Form;
use tandem_proto::CommandId;

/// Most cells of a value that is visited quickly. A run has about 1 KiB.
const CELLS_MAX: usize = 256;
/// Most elements that a quick `JSON.ARRTRIM` removes. A capped array loses only a few at a time.
const TRIMMED_MAX: usize = 16;

/// Whether a command searches the document at `key`, or reads or removes a large part of it. An invalid one does not.
pub fn visits_much_json(id: CommandId, args: &[&[u8]], key: &[u8], draft: &Draft<'_>) -> bool {
    let Ok(Some(document)) = Document::open(draft, key) else {
        return false;
    };
    let visits = |text| reaches_far(id, args, &document, text).unwrap_or(false);
    match (id, &args[2..]) {
        (CommandId::JsonDebug, rest) => visits(rest.get(1)),
        // Options and several paths are rare, and not worth parsing twice.
        (CommandId::JsonGet, [_, _, ..]) => true,
        (_, rest) => visits(rest.first()),
    }
}

fn reaches_far(
    id: CommandId,
    args: &[&[u8]],
    document: &Document<'_>,
    path: Option<&&[u8]>,
) -> Result<bool> {
    let path = Path::or_root(path)?;
    if path.segments.iter().any(searches) {
        return Ok(true);
    }
    let matches = || select(document, &path);
    let is_large = |node: &Rc<Node<'_>>| is_large(document, node);
    Ok(match id {
        CommandId::JsonGet
        | CommandId::JsonMGet
        | CommandId::JsonResp
        | CommandId::JsonDebug
        | CommandId::JsonObjKeys
        | CommandId::JsonArrIndex => matches()?.iter().any(is_large),
        // A whole document is removed in one step.
        CommandId::JsonSet
        | CommandId::JsonMSet
        | CommandId::JsonClear
        | CommandId::JsonDel
        | CommandId::JsonForget => !path.is_root() && matches()?.iter().any(is_large),
        CommandId::JsonMerge => {
            let patch = Value::parse(args[3])?;
            let replaces = |node: &Rc<Node<'_>>| replaces_large(document, node, &patch);
            matches()?.iter().any(replaces)
        }
        CommandId::JsonArrTrim => {
            let start = integer(args[3])?;
            let stop = integer(args[4])?;
            matches()?.iter().any(|array| {
                let length = array.children().len();
                length - kept(start, stop, length).len() > TRIMMED_MAX
            })
        }
        _ => false,
    })
}

fn searches(segment: &Segment) -> bool {
    segment.descends || !matches!(segment.selector, Selector::Names(_) | Selector::Indexes(_))
}

fn is_large(document: &Document<'_>, node: &Node<'_>) -> bool {
    if !node.has_cells() {
        return false;
    }
    // In the earlier form, the cells of the values inside have other prefixes.
    let mut cells = starting_with(&document.cells, node.prefix());
    node.item.content.form == Form::Earlier || cells.nth(CELLS_MAX).is_some()
}

/// Whether a merge patch replaces or removes a large value.
fn replaces_large(document: &Document<'_>, node: &Rc<Node<'_>>, patch: &Value) -> bool {
    match patch {
        Value::Object(members) if node.item.shape() == Shape::Object => {
            members.iter().any(|(name, inner)| {
                let member = node.member(name.as_bytes());
                member.is_some_and(|member| replaces_large(document, &member, inner))
            })
        }
        _ => is_large(document, node),
    }
}
