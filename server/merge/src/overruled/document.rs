//! Reads the cells of a JSON document for the journal: which of them are hidden, by which write, and their text.

use crate::cell::{Cell, Sibling, rank};
use crate::codec::Reader;
use crate::document::{self, BLOCK_CHILDREN, Content, Form, Link, Owner, Part, ROOT, TOP};
use crate::effect::Kind;
use crate::hidden::NOTHING;
use crate::object::Object;
use crate::origin::Origins;

/// Length at which the text of an object or array is cut off. It bounds the cost of one conflict.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// The reason why the cells inside an object or array are hidden.
#[derive(Debug, Clone)]
pub(super) enum Cause<'a> {
    /// The cell with this name shows another value.
    Replaced(Vec<u8>, Sibling<'a>),
    /// A packed child was removed or replaced, by this write or an earlier one that it has observed.
    Taken(Sibling<'a>),
    /// Its cell was removed, which leaves no trace.
    Removed,
}

/// The JSON of a write.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Text {
    pub(super) bytes: Vec<u8>,
    /// False if it is too long, or continues in another part of the key.
    pub(super) is_complete: bool,
}

/// The JSON cells of a key, or of a part of it.
#[derive(Clone, Copy)]
pub(super) struct Document<'a> {
    pub(super) object: &'a Object,
    pub(super) origins: &'a Origins,
}

impl<'a> Document<'a> {
    /// Iterates over the cells whose names are longer than `start`, and begin with it.
    pub(super) fn under<'s>(
        self,
        start: &'s [u8],
    ) -> impl Iterator<Item = (&'a [u8], Cell<'a>)> + use<'a, 's> {
        let cells = self.object.cells_after(Kind::Json, start, self.origins);
        cells.take_while(move |(name, _)| name.starts_with(start))
    }

    /// Returns the write that readers see in a cell.
    pub(super) fn shown(self, name: &[u8]) -> Option<Sibling<'a>> {
        prevailing(
            &self.object.cell(Kind::Json, name, self.origins).dots,
            self.origins,
        )
    }

    /// Returns the prefix of the object or array that a cell shows.
    pub(super) fn prefix_in(self, name: &[u8]) -> Option<Vec<u8>> {
        prefix_of(name, self.shown(name)?.value)
    }

    /// Returns the prefix of the root. If its cell was removed, that is the least one that has cells.
    pub(super) fn root_prefix(self) -> Option<Vec<u8>> {
        if let Some(root) = self.shown(ROOT) {
            return prefix_of(ROOT, root.value);
        }
        let (name, _) = self
            .under(TOP)
            .find(|(_, cell)| cell.is_visible(&NOTHING))?;
        Some(document::owners(name).next()?.prefix.to_vec())
    }

    /// Returns the reason why a cell is hidden, or all cells with a prefix.
    pub(super) fn cause(self, name: &[u8]) -> Option<Cause<'a>> {
        let mut has_packed_children = true;
        for owner in document::owners(name) {
            if matches!(owner.link, Link::Packed(_)) && !has_packed_children {
                return Some(Cause::Removed);
            }
            match self.broken_link(&owner) {
                None => has_packed_children = true,
                Some(Cause::Removed) if self.root_prefix().as_deref() == Some(owner.prefix) => {
                    has_packed_children = false;
                }
                cause => return cause,
            }
        }
        None
    }

    /// Returns the reason why the last step to an object or array no longer leads there.
    pub(super) fn broken_link(self, owner: &Owner<'_>) -> Option<Cause<'a>> {
        let name = owner.deciding_name();
        match owner.link {
            Link::Packed(index) => self
                .under(&name)
                .filter(|(taken, _)| document::is_in_bitmap(&taken[name.len()..], index))
                .find_map(|(_, cell)| cell.dots.first().copied())
                .map(Cause::Taken),
            Link::Cell(_, generation) => match self.shown(&name) {
                Some(write) if form(write) == Form::Saved(generation) => None,
                Some(write) => Some(Cause::Replaced(name, write)),
                None => Some(Cause::Removed),
            },
        }
    }

    /// Returns the prefixes of the packed children that a cell with this name takes, and that the document still has.
    pub(super) fn newly_taken(self, name: &[u8]) -> Vec<Vec<u8>> {
        let taken = document::split_name(name).filter(|(_, part, _)| *part == Part::Taken as u8);
        let Some((prefix, _, label)) = taken else {
            return Vec::new();
        };
        let Some((block, bitmap)) = document::split_number(label) else {
            return Vec::new();
        };
        let start = Part::Taken.numbered(prefix, block);
        let known: Vec<&[u8]> = self
            .under(&start)
            .map(|(it, _)| &it[start.len()..])
            .collect();
        (block * BLOCK_CHILDREN..(block + 1) * BLOCK_CHILDREN)
            .filter(|index| document::is_in_bitmap(bitmap, *index))
            .filter(|index| !known.iter().any(|it| document::is_in_bitmap(it, *index)))
            .map(|index| document::below_packed(prefix, index))
            .collect()
    }

    /// Returns the JSON that was written to a cell.
    pub(super) fn text(self, name: &[u8], value: &[u8]) -> Text {
        let prefix = prefix_of(name, value).unwrap_or_default();
        let mut bytes = Vec::new();
        let is_complete = self
            .append(&prefix, Content::decode(value).body, &mut bytes)
            .is_some();
        Text { bytes, is_complete }
    }

    /// Appends the JSON of a body. Returns `None` if it ends early.
    fn append(self, prefix: &[u8], body: &[u8], out: &mut Vec<u8>) -> Option<()> {
        let [bracket, 0, counts @ ..] = body else {
            out.extend_from_slice(body);
            return Some(());
        };
        let count = Reader::new(counts).varint("children").ok()? as usize;
        let is_object = *bracket == b'{';
        out.push(*bracket);
        let begin = out.len();
        let mut run = Reader::new(&[]);
        for index in 0..count {
            if run.is_empty() {
                let name = Part::Runs.numbered(prefix, index);
                let cell = self.object.cell(Kind::Json, &name, self.origins);
                run = Reader::new(cell.dots.first()?.value);
            }
            let member = is_object.then(|| run.prefixed("name")).transpose().ok()?;
            let child = run.prefixed("child").ok()?;
            if out.len() >= TEXT_BYTES_MAX {
                return None;
            }
            // The entry of a child that was taken may be blank.
            if child.is_empty() {
                continue;
            }
            if out.len() > begin {
                out.push(b',');
            }
            if let Some(member) = member {
                out.extend_from_slice(member);
                out.push(b':');
            }
            if child.get(1) == Some(&0) {
                self.append(&document::below_packed(prefix, index), child, out)?;
            } else {
                out.extend_from_slice(child);
            }
        }
        out.push(if is_object { b'}' } else { b']' });
        Some(())
    }
}

pub(super) fn form(write: Sibling<'_>) -> Form {
    Content::decode(write.value).form
}

/// Returns the one of several concurrent writes to a cell that readers see.
pub(super) fn prevailing<'v>(writes: &[Sibling<'v>], origins: &Origins) -> Option<Sibling<'v>> {
    let yields = |one: &Sibling<'_>| writes.iter().any(|it| form(*one).yields_to(form(*it)));
    let candidates = writes.iter().copied().filter(|one| !yields(one));
    candidates.max_by_key(|one| rank(one.dot, one.stamp, origins))
}

/// Returns the prefix of the object or array that was saved in a cell.
fn prefix_of(name: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let Form::Saved(generation) = Content::decode(value).form else {
        return None;
    };
    let mut prefix = match document::split_name(name) {
        Some((outer, ..)) => document::below(outer, &name[outer.len()..]),
        None => document::below(TOP, ROOT),
    };
    prefix.extend_from_slice(&generation.0);
    Some(prefix)
}
