//! Drops dead contributions (merge-model.md, rule 9). Only the first attempt after a load searches the collection.

use super::{CounterCounts, Stored, Table, change_side, name_only};
use crate::cell::counter::Entry;
use crate::collection::order::{Order, Target};
use crate::collection::rows::Rows;
use crate::hidden::NOTHING;
use crate::origin::{OriginIndex, Origins};
use crate::position::Side;

impl Table {
    /// Drops the dead contributions that `goes` accepts. The visible content does not change.
    pub(crate) fn drop_dead(&mut self, goes: &mut dyn FnMut(OriginIndex, &Entry) -> bool) {
        if self.counters.dead == 0 {
            return;
        }
        // Only the order of a list needs origins, and a list has no contributions.
        let origins = Origins::default();
        self.find_overwritten(Order::of(self.kind, &origins));
        let mut changed: Vec<(Vec<u8>, CounterCounts, Stored)> = Vec::new();
        let names = self.overwritten.iter().flat_map(|rows| rows.iter());
        let shown = names.filter_map(|row| self.find(row.name, &origins));
        for row in self.unseen.iter().flat_map(|rows| rows.iter()).chain(shown) {
            let mut cell = row.cell();
            let before = CounterCounts::of(&cell);
            let count = cell.counts.len();
            cell.counts
                .retain(|(origin, entry)| entry.is_alive() || !goes(*origin, entry));
            // Storing an unchanged cell would turn its page into a leaf that the store has not accounted for.
            if cell.counts.len() < count {
                let value = cell.is_visible(&NOTHING).then_some(row.value);
                changed.push((row.name.to_vec(), before, Stored::new(&cell, value)));
            }
        }
        for (name, before, cell) in &changed {
            self.store(&self.target(name, &origins), *before, cell);
        }
    }

    /// Completes the names of overwritten counters, after the table was loaded or built.
    fn find_overwritten(&mut self, order: Order<'_>) {
        let len = |side: &Option<Box<Rows>>| side.as_ref().map_or(0, |rows| rows.len());
        let count = (self.counters.dead as usize).saturating_sub(len(&self.unseen));
        if len(&self.overwritten) < count {
            self.shown.visit(0..usize::MAX, Side::Left, &mut |row| {
                if row.cell().has_dead() {
                    let target = Target::new(order, row.name, &[]);
                    change_side(&mut self.overwritten, &target, Some(&name_only(row.name)));
                }
                len(&self.overwritten) < count
            });
        }
    }
}
