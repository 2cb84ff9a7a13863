//! Runs a command on each match of its path. A JSONPath is answered with one result for each match, which is null if
//! the value has the wrong type. An older path is answered with a single result, or with an error.

use super::document::{Document, Node};
use super::edit::Edit;
use super::failure::{Failure, Result};
use super::path::Path;
use super::select::{Nodes, select};
use super::value::Shape;
use crate::env::Env;
use std::collections::BTreeSet;
use std::rc::Rc;
use tandem_merge::Draft;
use tandem_proto::Reply;

/// A command on one key that may change it.
pub(super) struct Call<'c, 'o, 'e> {
    pub(super) key: &'c [u8],
    pub(super) draft: &'c mut Draft<'o>,
    pub(super) env: &'c Env<'e>,
}

impl Call<'_, '_, '_> {
    /// Plans changes to an existing document, and applies them unless `plan` fails.
    pub(super) fn edit<T>(
        &mut self,
        plan: impl FnOnce(&mut Edit<'_, '_>) -> Result<T>,
    ) -> Result<T> {
        let document = Document::open(self.draft, self.key)?.ok_or_else(Failure::no_key)?;
        let mut edit = Edit::new(&document, self.draft, self.key);
        let result = plan(&mut edit)?;
        let changes = edit.finish()?;
        drop(document);
        changes.apply(self.key, self.draft, self.env);
        Ok(result)
    }

    /// Changes each match of this type, and returns the results.
    pub(super) fn change_each<T>(
        &mut self,
        path: &Path<'_>,
        shape: Shape,
        mut change: impl FnMut(&mut Edit<'_, '_>, &Rc<Node<'_>>) -> Result<T>,
    ) -> Result<Vec<Option<T>>> {
        self.edit(|edit| {
            let nodes = distinct(select(edit.document, path)?);
            // Inner values come first, because a change to an outer one may remove them.
            let results = nodes.iter().rev().map(|node| {
                (node.item.shape() == shape)
                    .then(|| change(edit, node))
                    .transpose()
            });
            let mut results = results.collect::<Result<Vec<_>>>()?;
            results.reverse();
            Ok(results)
        })
    }
}

/// Keeps the first match of each value.
pub(super) fn distinct(mut nodes: Nodes<'_>) -> Nodes<'_> {
    if nodes.len() > 1 {
        let mut seen = BTreeSet::new();
        nodes.retain(|node| seen.insert(node.address()));
    }
    nodes
}

/// Keeps the matches that are not inside another one.
pub(super) fn outermost(mut nodes: Nodes<'_>) -> Nodes<'_> {
    if nodes.len() > 1 {
        let matched: BTreeSet<_> = nodes.iter().map(|node| node.address()).collect();
        nodes.retain(|node| {
            !node
                .outwards()
                .skip(1)
                .any(|outer| matched.contains(&outer.address()))
        });
    }
    distinct(nodes)
}

/// Returns the value to which the names and indexes of `node` lead in another document. As in Redis, an index also
/// stands for the member with its digits as the name, and the other way round.
pub(super) fn find_again<'d>(document: &'d Document<'_>, node: &Node<'_>) -> Option<Rc<Node<'d>>> {
    let Some(parent) = &node.parent else {
        return Some(document.root());
    };
    let mut step = node.item.label();
    if parent.item.shape() == Shape::Array {
        step = parent
            .children()
            .index_of(&step)?
            .to_string()
            .into_bytes()
            .into();
    }
    let outer = find_again(document, parent)?;
    if outer.item.shape() != Shape::Array {
        return outer.member(&step);
    }
    let index = str::from_utf8(&step).ok()?.parse().ok()?;
    Some(outer.child(outer.children().at(index)?))
}

/// Writes an array of results.
pub(super) fn answer_all<T>(
    results: Vec<Option<T>>,
    reply: &mut Reply<'_>,
    write: impl Fn(&mut Reply<'_>, T),
) {
    reply.array(results.len());
    for result in results {
        match result {
            Some(result) => write(reply, result),
            None => reply.null(),
        }
    }
}

/// Writes the results of a change. An older path gets the last one, or an error that names the `wanted` type.
pub(super) fn answer<T>(
    (path, wanted): (&Path<'_>, &str),
    results: Vec<Option<T>>,
    reply: &mut Reply<'_>,
    write: impl Fn(&mut Reply<'_>, T),
) -> Result {
    if path.is_legacy {
        let last = results.into_iter().flatten().next_back();
        write(reply, last.ok_or_else(|| path.missing(wanted))?);
    } else {
        answer_all(results, reply, write);
    }
    Ok(())
}

/// Writes a length or a count.
pub(super) fn count(reply: &mut Reply<'_>, count: usize) {
    reply.integer(count as i64);
}
