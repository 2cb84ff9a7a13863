//! Writes stored values as JSON.

use super::container::{Home, runs_from};
use super::document::{Document, Node};
use super::failure::{Failure, Result};
use super::packed;
use super::value::{Shape, quote};
use std::rc::Rc;
use tandem_merge::Draft;

/// Most bytes of JSON in one reply.
const REPLY_BYTES_MAX: usize = 256 << 20;

/// Fails if a reply has become too large.
pub(super) fn check_size(bytes: usize) -> Result {
    if bytes > REPLY_BYTES_MAX {
        let text =
            format_args!("the reply exceeds {REPLY_BYTES_MAX} bytes; read the document in parts");
        return Err(Failure::new(text));
    }
    Ok(())
}

/// The options of `JSON.GET`. The default is compact JSON.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Format<'t> {
    pub(super) indent: &'t [u8],
    pub(super) newline: &'t [u8],
    pub(super) space: &'t [u8],
}

/// JSON that is being written.
pub(super) struct Renderer<'d, 'a> {
    document: &'d Document<'a>,
    format: Format<'d>,
    depth: usize,
    is_limited: bool,
    pub(super) out: Vec<u8>,
}

impl<'d, 'a> Renderer<'d, 'a> {
    pub(super) fn new(document: &'d Document<'a>, format: Format<'d>) -> Self {
        Self {
            document,
            format,
            depth: 0,
            is_limited: true,
            out: Vec::new(),
        }
    }

    pub(super) fn value(&mut self, node: &Rc<Node<'_>>) -> Result {
        let Format {
            indent,
            newline,
            space,
        } = self.format;
        let is_compact = indent.is_empty() && newline.is_empty() && space.is_empty();
        if !node.item.is_container() || (is_compact && !node.has_cells()) {
            return self.append(node.item.content.body);
        }
        let children = node.children();
        let is_object = node.item.shape() == Shape::Object;
        let brackets = if is_object { *b"{}" } else { *b"[]" };
        let is_verbatim = is_compact && !node.container().has_cells_below();
        if is_verbatim && children.are_all_in_runs() {
            return self.runs(brackets, node);
        }
        self.document.spend(1 + children.len() / 4)?;
        self.enclose(brackets, children.starting_at(0), |renderer, item| {
            match item.home {
                Home::Packed(quoted) if is_object => {
                    renderer.out.extend_from_slice(quoted);
                    renderer.colon();
                }
                Home::Cell(_) if is_object => renderer.name(&item.label()),
                _ => {}
            }
            if !item.is_container() || (is_verbatim && matches!(item.home, Home::Packed(_))) {
                return renderer.append(item.content.body);
            }
            renderer.value(&node.child(item))
        })
    }

    /// Writes a value whose runs have the text of all its children.
    fn runs(&mut self, [open, close]: [u8; 2], node: &Node<'_>) -> Result {
        let mut separator = open;
        for (_, run) in runs_from(&self.document.cells, node.prefix(), 0) {
            self.out.reserve(run.len());
            for (quoted, body) in packed::entries(run, node.item.shape()) {
                self.out.push(std::mem::replace(&mut separator, b','));
                if !quoted.is_empty() {
                    self.out.extend_from_slice(quoted);
                    self.out.push(b':');
                }
                self.out.extend_from_slice(body);
            }
        }
        self.append(&[close])
    }

    pub(super) fn array(&mut self, nodes: &[Rc<Node<'_>>]) -> Result {
        self.enclose(*b"[]", nodes, Self::value)
    }

    /// Writes the name of a member, up to its value.
    pub(super) fn name(&mut self, name: &[u8]) {
        quote(name, &mut self.out);
        self.colon();
    }

    fn colon(&mut self) {
        self.out.push(b':');
        self.out.extend_from_slice(self.format.space);
    }

    /// Writes children between brackets.
    pub(super) fn enclose<T>(
        &mut self,
        [open, close]: [u8; 2],
        children: impl IntoIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Result,
    ) -> Result {
        self.out.push(open);
        self.depth += 1;
        let mut is_empty = true;
        for child in children {
            if !std::mem::take(&mut is_empty) {
                self.out.push(b',');
            }
            self.break_line()?;
            write(self, child)?;
        }
        self.depth -= 1;
        if !is_empty {
            self.break_line()?;
        }
        self.append(&[close])
    }

    fn break_line(&mut self) -> Result {
        let Format {
            indent, newline, ..
        } = self.format;
        if indent.is_empty() && newline.is_empty() {
            return Ok(());
        }
        self.append(newline)?;
        (0..self.depth).try_for_each(|_| self.append(indent))
    }

    fn append(&mut self, text: &[u8]) -> Result {
        if self.is_limited {
            check_size(self.out.len() + text.len())?;
        }
        self.out.extend_from_slice(text);
        Ok(())
    }
}

/// Returns a value as compact JSON.
pub(super) fn compact(document: &Document<'_>, node: &Rc<Node<'_>>) -> Result<Vec<u8>> {
    let mut renderer = Renderer::new(document, Format::default());
    renderer.value(node).map(|()| renderer.out)
}

/// Returns a value of an [unlimited](Document::unlimited) document as compact JSON of any size.
pub(super) fn exported(document: &Document<'_>, node: &Rc<Node<'_>>) -> Vec<u8> {
    let mut renderer = Renderer {
        is_limited: false,
        ..Renderer::new(document, Format::default())
    };
    // Only a limit could make it fail.
    renderer.value(node).ok();
    renderer.out
}

/// Returns the document of a key as compact JSON.
pub(crate) fn whole(draft: &Draft<'_>, key: &[u8]) -> Vec<u8> {
    let document = Document::unlimited(draft, key);
    exported(&document, &document.root())
}
