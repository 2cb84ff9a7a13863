//! Outlines: small stand-ins for objects, for commands that only ask whether a key exists, or remove all of it.

use super::general::General;
use super::table::TableBuilder;
use super::{Object, Repr};
use crate::cell::Cell;
use crate::effect::Kind;
use crate::origin::Origins;
use crate::stamp::Stamp;

/// Size up to which an object is no larger than its outline.
const OUTLINE_BYTES: usize = 512;

impl Object {
    /// Returns an object with the same type and expiry at `now`, whose removal has the same effects. Its content is
    /// meaningless, so it must never be stored. An object whose removal needs watermarks stays as it is.
    #[must_use]
    pub fn into_outline(self, now: Stamp, origins: &Origins) -> Self {
        let is_small = self.heap_bytes() <= OUTLINE_BYTES && !self.has_pages();
        if is_small || self.is_counted_by(origins.growing()) {
            return self;
        }
        let Some(born) = self.type_writes().next() else {
            return self;
        };
        let shown = self.kind(now, origins);
        let (kind, stamp) = shown.map_or((born.kind, 1), |kind| (kind, self.newest()));
        // One element stands for all. Its name is a valid position in a list, and its value a valid score.
        let name: &[u8] = if kind == Kind::String { &[] } else { &[0] };
        let value = &[0; 8];
        let mut table = TableBuilder::new(kind);
        table.push(name, &Cell::plain(born.dot, stamp, value), Some(value));
        let mut general = General::new(self.key(), 0);
        general.types = self.type_cells().collect();
        general.ttl = self.ttl_writes().collect();
        general.tables.push(table.finish());
        let outline = Self(Repr::General(Box::new(general)));
        let is_alike = outline.kind(now, origins) == shown
            && outline.has_content() == self.has_content()
            && outline.hidden(now) == self.hidden(now)
            && outline.visible_deadline(now) == self.visible_deadline(now);
        if is_alike { outline } else { self }
    }
}
