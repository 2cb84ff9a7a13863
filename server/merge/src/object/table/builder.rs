//! Builds a table from sorted elements in linear time.

use super::{CounterCounts, Latest, Table};
use crate::cell::Cell;
use crate::collection::leaf::{Content, LeafRow};
use crate::collection::order::key_of;
use crate::collection::rows::RowsBuilder;
use crate::effect::Kind;
use crate::origin::OriginSet;

/// Builds a table from sorted elements.
pub(crate) struct TableBuilder {
    table: Table,
    shown: RowsBuilder,
    unseen: RowsBuilder,
    latest: Latest,
}

impl TableBuilder {
    pub(crate) fn new(kind: Kind) -> Self {
        Self {
            table: Table::new(kind),
            shown: RowsBuilder::of(kind),
            unseen: RowsBuilder::of(kind),
            latest: Latest::default(),
        }
    }

    /// Appends an element, unless its cell is empty. It must sort after all others. `value` is its visible value.
    pub(crate) fn push(&mut self, name: &[u8], cell: &Cell<'_>, value: Option<&[u8]>) {
        if cell.is_void() {
            return;
        }
        self.latest.note_cell(cell);
        let table = &mut self.table;
        for (origin, _) in &cell.counts {
            table.contributors.join(OriginSet::of(*origin));
        }
        let counters = CounterCounts::of(cell);
        table.newest = table.newest.max(cell.newest());
        table.counters.counted += counters.counted;
        table.counters.dead += counters.dead;
        let mut encoded = Vec::new();
        let content = if let Some(written) = cell.as_plain() {
            Content::Plain(written)
        } else {
            cell.encode(&mut encoded);
            Content::Full(&encoded)
        };
        let rows = if value.is_some() {
            &mut self.shown
        } else {
            &mut self.unseen
        };
        let value = value.unwrap_or_default();
        rows.push(
            key_of(table.kind, name),
            &LeafRow {
                name,
                value,
                content,
            },
        );
    }

    pub(crate) fn finish(self) -> Table {
        let (shown, unseen) = (self.shown.finish(), self.unseen.finish());
        let table = Table {
            latest: shown.is_tree().then(|| Box::new(self.latest)),
            shown,
            unseen: (!unseen.is_empty()).then(|| Box::new(unseen)),
            ..self.table
        };
        if table.kind == Kind::Zset && table.shown.is_tree() {
            table.by_score();
        }
        table
    }
}
