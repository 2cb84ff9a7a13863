//! Emits the net effects of a draft: first a flush or copies, then for each key its clear, expiry, other types, cuts,
//! cells, roster and increments. Keys follow the order in which they were written, which is the order in which they
//! wake blocked clients.

use super::Draft;
use super::pending::{Pending, Reference, Touched};
use crate::effect::{CellId, Effect, EffectWriter, Kind, Watermarks};
use crate::object::{Object, Observed};
use crate::origin::Origins;
use crate::position;
use crate::stamp::{End, Stamp};
use smallvec::SmallVec;

impl Draft<'_> {
    /// Writes the net effects. A contribution that begins with this record has `start` 0.
    pub fn finish(self, out: &mut EffectWriter) {
        if self.flushed {
            out.push(&Effect::Flush {
                watermarks: Watermarks(&self.flush_watermarks),
            });
        }
        let mut keys: SmallVec<[_; 4]> = self.keys.iter().collect();
        keys.sort_unstable_by_key(|(_, pending)| pending.order);
        // A later copy may replace the source of an earlier one.
        for (key, pending) in &keys {
            if let Some(reference) = pending.reference {
                self.write_copy(key, reference, out);
            }
        }
        let mut watermarks = Vec::new();
        for (key, pending) in keys {
            let mut writer = KeyEffects {
                key,
                pending,
                origins: self.origins,
                watermarks: &mut watermarks,
                out,
            };
            writer.write(self.flushed);
        }
    }

    fn write_copy(&self, key: &[u8], reference: Reference<'_>, out: &mut EffectWriter) {
        let mut watermarks = Vec::new();
        if let Some(replaced) = reference.replaced {
            replaced.observed_watermarks(Observed::All, false, self.origins, &mut watermarks);
        }
        out.push(&Effect::Copy {
            key,
            source: reference.source.key(),
            kind: reference.kind,
            moves: reference.moves,
            watermarks: Watermarks(&watermarks),
        });
    }
}

impl Pending<'_> {
    /// Returns value and deadline if the net change is that of a single `SET`.
    fn is_set(&self) -> Option<(&[u8], Stamp)> {
        let strings = &self.cells[Kind::String as usize];
        let others = self
            .cells
            .iter()
            .map(std::collections::BTreeMap::len)
            .sum::<usize>();
        if !self.is_cleared || self.types != Kind::String.bit() || others != 1 {
            return None;
        }
        let value = strings.get(&[][..])?.put.as_deref()?;
        Some((value, self.ttl?))
    }
}

struct KeyEffects<'a, 'o> {
    key: &'a [u8],
    pending: &'a Pending<'o>,
    origins: &'a Origins,
    watermarks: &'a mut Vec<u8>,
    out: &'a mut EffectWriter,
}

impl KeyEffects<'_, '_> {
    /// Collects the watermarks for a scope from the state before the record.
    fn observe(&mut self, scope: Observed<'_>) {
        self.watermarks.clear();
        if let Some(base) = self.pending.base {
            base.observed_watermarks(scope, false, self.origins, self.watermarks);
        }
    }

    fn write(&mut self, flushed: bool) {
        let pending = self.pending;
        let key = self.key;
        if let Some((value, deadline)) = pending.is_set() {
            self.observe(Observed::All);
            let watermarks = Watermarks(self.watermarks);
            self.out.push(&Effect::SetString {
                key,
                value,
                deadline,
                watermarks,
            });
            self.write_adds();
            return;
        }
        if pending.is_cleared && pending.base.is_some() && !flushed {
            self.observe(Observed::All);
            self.out.push(&Effect::Clear {
                key,
                watermarks: Watermarks(self.watermarks),
            });
        }
        if pending.has_removed_expired {
            let end = pending.hide;
            self.observe(Observed::UpTo(end));
            self.out.push(&Effect::Expire {
                key,
                end,
                watermarks: Watermarks(self.watermarks),
            });
        }
        for kind in Kind::ALL {
            if pending.swept & (1 << kind as u16) != 0 {
                self.observe(Observed::OtherThan(kind));
                self.out.push(&Effect::Others {
                    key,
                    kind,
                    watermarks: Watermarks(self.watermarks),
                });
            }
        }
        for kind in Kind::ALL {
            if pending.types & (1 << kind as u16) != 0 {
                let (cell, watermarks) = (CellId::Type(kind), Watermarks::default());
                self.out.push(&Effect::Put {
                    key,
                    cell,
                    value: &[],
                    watermarks,
                });
            }
        }
        if let Some(deadline) = pending.ttl {
            let base = pending.base.filter(|_| !pending.is_cleared);
            let newest = base.map_or(0, Object::newest);
            let (value, length) = End::of(deadline, newest).encode();
            let value = &value[..length];
            let watermarks = Watermarks::default();
            self.out.push(&Effect::Put {
                key,
                cell: CellId::Ttl,
                value,
                watermarks,
            });
        }
        for (name, value) in &pending.patches {
            self.out.push(&Effect::Put {
                key,
                cell: CellId::Element(Kind::String, name),
                value,
                watermarks: Watermarks::default(),
            });
        }
        self.write_cuts();
        self.write_cells();
        pending.write_roster(key, self.origins, self.out);
        self.write_adds();
    }

    fn write_cuts(&mut self) {
        let (mut first, mut last) = (Vec::new(), Vec::new());
        for (one, other) in &self.pending.cuts {
            first.clear();
            last.clear();
            position::to_record(one, self.origins, &mut first);
            position::to_record(other, self.origins, &mut last);
            self.out.push(&Effect::Cut {
                key: self.key,
                first: &first,
                last: &last,
            });
        }
    }

    fn touched(&self) -> impl Iterator<Item = (Kind, &'_ [u8], &'_ Touched)> + use<'_> {
        let cells = &self.pending.cells;
        Kind::ALL.into_iter().flat_map(move |kind| {
            cells[kind as usize]
                .iter()
                .map(move |(name, cell)| (kind, name.as_slice(), cell))
        })
    }

    fn write_cells(&mut self) {
        let pending = self.pending;
        let key = self.key;
        for kind in Kind::ALL {
            let mut cells: SmallVec<[_; 8]> = pending.cells[kind as usize].iter().collect();
            if kind == Kind::List {
                // Pushes are applied fastest in the order in which they were made.
                cells.sort_by_cached_key(|(name, _)| position::drafted_index(name));
            }
            for (name, touched) in cells {
                let cell = CellId::Element(kind, name);
                let left = !pending.is_cleared && pending.swept & !kind.bit() == 0;
                let base = pending.base.filter(|_| left);
                let is_held = || base.is_some_and(|base| base.has_cell(&cell, self.origins));
                if !touched.replaced || (touched.put.is_none() && !is_held()) {
                    continue;
                }
                self.watermarks.clear();
                if left {
                    self.observe(Observed::Element(kind, name));
                }
                let watermarks = Watermarks(self.watermarks);
                let mut named = Vec::new();
                let cell = if kind == Kind::List {
                    position::to_record(name, self.origins, &mut named);
                    CellId::Element(kind, &named)
                } else {
                    cell
                };
                match &touched.put {
                    Some(value) => self.out.push(&Effect::Put {
                        key,
                        cell,
                        value,
                        watermarks,
                    }),
                    None => self.out.push(&Effect::Remove {
                        key,
                        cell,
                        watermarks,
                    }),
                }
            }
        }
    }

    fn write_adds(&mut self) {
        let key = self.key;
        let mut adds = Vec::new();
        for (kind, element, touched) in self.touched() {
            adds.extend(
                touched
                    .addition
                    .map(|addition| (kind, element.to_vec(), addition)),
            );
        }
        for (kind, element, addition) in adds {
            let (start, sum) = (addition.start, addition.sum);
            self.out.push(&Effect::Add {
                key,
                kind,
                element: &element,
                start,
                sum,
            });
        }
    }
}
