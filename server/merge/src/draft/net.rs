//! Emits the net effects of a draft: first a flush or copies, then for each key its clear, expiry, other types, cuts,
//! cells, roster and increments. Keys follow the order in which they were written, which is the order in which they
//! wake blocked clients.

use super::addition::{Addition, fold_ended_sums};
use super::author::Author;
use super::name_map::NameMap;
use super::naming::{Namer, Touch};
use super::pending::{Pending, Reference, Touched, kinds};
use super::{Draft, direct};
use crate::effect::{CellId, Effect, EffectWriter, Kind, Watermarks};
use crate::end::End;
use crate::object::fields::scheduled;
use crate::object::{Object, Observed};
use crate::origin::Origins;
use crate::position::{self, Side};
use crate::stamp::{NEVER, Stamp, ms_of};
use smallvec::SmallVec;

impl Draft<'_> {
    /// Writes the net effects. A contribution that begins with this record has `start` 0.
    pub fn finish(self, out: &mut EffectWriter) {
        out.reserve_for(self.bytes);
        if self.flushed {
            out.push(&Effect::Flush {
                watermarks: Watermarks(&self.flush_watermarks),
            });
        }
        let mut keys: SmallVec<_, 4> = self.keys.iter().collect();
        keys.sort_unstable_by_key(|(_, pending)| pending.order);
        // A later copy may replace the source of an earlier one.
        for (key, pending) in &keys {
            if let Some(reference) = pending.reference {
                self.write_copy(key, reference, out);
            }
        }
        let mut watermarks = Vec::new();
        for (key, pending) in keys {
            let object = pending.reference.map_or(pending.base, |it| it.replaced);
            let mut writer = KeyEffects {
                key,
                pending,
                author: self.author(object),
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
    /// Iterates over the types that have written elements.
    fn written(&self) -> impl Iterator<Item = (Kind, &NameMap<Touched>)> {
        kinds(self.used)
            .map(|kind| (kind, &self.cells[kind as usize]))
            .filter(|(_, cells)| !cells.is_empty())
    }

    /// Whether any element is written or incremented.
    fn writes_content(&self) -> bool {
        let mut cells = self
            .written()
            .filter(|(kind, _)| *kind != Kind::FieldExpiry)
            .flat_map(|(_, cells)| cells.iter());
        !self.patches.is_empty() || cells.any(|(_, touched)| touched.has_value())
    }

    fn touch(&self) -> Touch {
        let value = self.touched(Kind::String, &[]);
        let writes_text = !self.patches.is_empty() || value.is_some_and(|it| it.put.is_some());
        if writes_text && !self.adds_members {
            Touch::Text
        } else if self.writes_content() {
            Touch::Parts
        } else {
            Touch::NoContent
        }
    }

    /// Returns value and deadline if the net change is that of a single `SET`.
    fn is_set(&self) -> Option<(&[u8], Stamp)> {
        let strings = &self.cells[Kind::String as usize];
        let count = || self.written().map(|(_, cells)| cells.len()).sum::<usize>();
        if !self.is_cleared || self.types != Kind::String.bit() || count() != 1 {
            return None;
        }
        let value = strings.get(&[][..])?.put.as_deref()?;
        Some((value, self.ttl?))
    }
}

struct KeyEffects<'a, 'o> {
    key: &'a [u8],
    pending: &'a Pending<'o>,
    author: Author<'o>,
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
        let namer = self.author.namer(key);
        let set = pending.is_set();
        if let Some((value, deadline)) = set.filter(|_| pending.is_replaced || namer.is_none()) {
            direct::set_string(self.author, key, value, deadline, self.out);
            self.write_adds();
            return;
        }
        if pending.is_cleared && pending.base.is_some() && !flushed {
            self.observe(Observed::All);
            self.out.push(&Effect::Clear {
                key,
                watermarks: Watermarks(self.watermarks),
            });
            if pending.has_removed_expired {
                self.author.report_expiry(key, &pending.hide, self.out);
            }
        }
        match namer {
            Some(namer) => self.write_named_head(namer),
            None => self.write_head(),
        }
        for (name, value) in pending.patches.iter() {
            self.out.push(&Effect::Put {
                key,
                cell: CellId::Element(Kind::String, name),
                value,
                watermarks: Watermarks::default(),
            });
        }
        match pending.cut_kind {
            Some(Kind::Stream) => self.write_removals(),
            Some(_) => self.write_cuts(),
            None => {}
        }
        self.remove_lapsed_sums();
        self.write_cells();
        self.write_loaded();
        pending.write_roster(key, self.origins, self.out);
        self.write_adds();
    }

    /// Writes type and TTL, with their generations.
    fn write_named_head(&mut self, namer: Namer<'_>) {
        let (pending, author) = (self.pending, self.author);
        let shown = author
            .object
            .and_then(|it| it.kind_after(&pending.hide, author.origins));
        let ms = |deadline: Option<Stamp>| deadline.map(ms_of);
        let deadline = pending.visible_deadline(author.now);
        let keeps_ttl = pending.keeps_ttl && ms(deadline) == ms(namer.deadline());
        let touch = pending.touch();
        self.write_others();
        let (generations, ttl) = match (kinds(pending.types).next(), shown) {
            (Some(kind), _) if pending.is_replaced => {
                let ttl = deadline.filter(|_| !keeps_ttl);
                (namer.replace(kind, keeps_ttl, self.out), ttl)
            }
            (Some(kind), _) if pending.is_cleared => {
                (namer.create((kind, touch), self.out), deadline)
            }
            (Some(kind), _) => (namer.create((kind, touch), self.out), pending.ttl),
            (None, _) if pending.is_cleared => {
                if pending.is_replaced && namer.leaves_absences() {
                    namer.note_removal(self.out);
                }
                return;
            }
            (None, Some(kind)) if pending.keeps_ttl => {
                let kept = namer.current(kind).filter(|_| keeps_ttl);
                if !pending.hide.is_nothing() {
                    namer.discard(&pending.hide, kept.map_or_default(|it| it.span), self.out);
                }
                let ttl = kept.is_none().then(|| deadline.unwrap_or(NEVER));
                (namer.replace(kind, keeps_ttl, self.out), ttl)
            }
            (None, Some(kind)) => {
                let sets_ttl = pending.ttl.is_some();
                if touch == Touch::NoContent && !sets_ttl && !pending.has_removed_expired {
                    return;
                }
                let named = namer.proceed((kind, touch), &pending.hide, sets_ttl, self.out);
                (named, pending.ttl)
            }
            (None, None) => {
                if pending.has_removed_expired {
                    direct::sweep(author, self.out);
                }
                return;
            }
        };
        if let Some(deadline) = ttl {
            namer.put_ttl(deadline, generations, self.out);
        }
    }

    fn write_others(&mut self) {
        for kind in kinds(self.pending.swept) {
            self.observe(Observed::OtherThan(kind));
            self.out.push(&Effect::Others {
                key: self.key,
                kind,
                watermarks: Watermarks(self.watermarks),
            });
        }
    }

    /// Writes type and TTL without generations.
    fn write_head(&mut self) {
        let (pending, key) = (self.pending, self.key);
        self.keep_ttl();
        self.write_others();
        for kind in kinds(pending.types) {
            let (cell, watermarks) = (CellId::Type(kind), Watermarks::default());
            self.out.push(&Effect::Put {
                key,
                cell,
                value: &[],
                watermarks,
            });
        }
        if let Some(deadline) = pending.ttl {
            let (value, length) = self.end(deadline).encode();
            self.out.push(&Effect::Put {
                key,
                cell: CellId::Ttl,
                value: &value[..length],
                watermarks: Watermarks::default(),
            });
        }
    }

    /// Removes expired content, and writes the stored deadline again where that is needed.
    fn keep_ttl(&mut self) {
        let pending = self.pending;
        if pending.is_cleared {
            return;
        }
        let repeats = self.author.concurrency.is_possible()
            && pending.ttl.is_none()
            && pending.writes_content();
        // Any write to the TTL cell would make expired content visible again.
        let uncovers = !pending.hide.is_nothing() && (repeats || pending.ttl.is_some());
        if pending.has_removed_expired || uncovers {
            self.observe(Observed::Hidden(&pending.hide));
            self.out.push(&Effect::Expire {
                key: self.key,
                end: pending.hide.most(),
                watermarks: Watermarks(self.watermarks),
            });
            if pending.ttl.is_none() {
                self.author.restore(self.out);
            }
        } else if repeats {
            self.author.repeat(self.out);
        }
    }

    /// Returns the value of the TTL cell for a deadline that the transaction has set.
    fn end(&self, deadline: Stamp) -> End {
        if self.pending.is_cleared {
            End::of(self.author.after_clear(deadline), 0)
        } else if deadline == NEVER {
            self.author.persisted()
        } else {
            let newest = self.pending.base.map_or(0, Object::newest);
            End::of(self.author.replacement(deadline), newest)
        }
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

    /// Removes the stored elements of a stream that were cut, one by one. Only a list has an effect for a range.
    fn write_removals(&mut self) {
        let (pending, key, kind) = (self.pending, self.key, Kind::Stream);
        let Some(base) = pending.base_of(kind) else {
            return;
        };
        let stored = base.view(kind, pending.now, self.origins);
        let mut cuts: Vec<_> = pending.cuts.iter().collect();
        cuts.sort_unstable();
        // A later cut may enclose an earlier one.
        let mut done = 0;
        for (first, last) in cuts {
            let range = stored.between((first, last), self.origins);
            let start = range.start.max(done);
            done = range.end.max(start);
            stored.shown().visit(start..done, Side::Left, &mut |row| {
                if pending.touched(kind, row.name).is_none() {
                    let (cell, watermarks) =
                        (CellId::Element(kind, row.name), Watermarks::default());
                    self.out.push(&Effect::Remove {
                        key,
                        cell,
                        watermarks,
                    });
                }
                true
            });
        }
    }

    /// Removes the expired sums of the fields whose expiries change, because nothing would hide them afterwards.
    fn remove_lapsed_sums(&mut self) {
        let (pending, kind) = (self.pending, Kind::Hash);
        let base = pending.base_of(kind);
        let Some(base) = base.filter(|it| it.next_field_expiry() < pending.now) else {
            return;
        };
        let names = pending.cells[Kind::FieldExpiry as usize].iter();
        let due = names.map(|(name, _)| scheduled(name));
        let mut fields: Vec<_> = due.filter(|it| it.0 < pending.now).map(|it| it.1).collect();
        fields.sort_unstable();
        fields.dedup();
        self.watermarks.clear();
        for field in fields {
            let lapsed = base.lapsed_sums(kind, field, pending.now, self.origins);
            if lapsed.is_empty() || pending.touched(kind, field).is_some_and(|it| it.replaced) {
                continue;
            }
            let counts = base.cell(kind, field, self.origins).counts.into_iter();
            let removals: Vec<_> = counts
                .filter(|(whose, _)| lapsed.contains(whose))
                .map(|(whose, entry)| entry.watermark(self.origins.named(whose)))
                .collect();
            Watermarks::encode_cell(
                &[],
                &CellId::Element(kind, field),
                &removals,
                self.watermarks,
            );
        }
        if !self.watermarks.is_empty() {
            self.out.push(&Effect::Others {
                key: self.key,
                kind,
                watermarks: Watermarks(self.watermarks),
            });
        }
    }

    fn write_cells(&mut self) {
        let pending = self.pending;
        let key = self.key;
        for (kind, cells) in pending.written() {
            let mut cells: SmallVec<_, 8> = cells.iter().collect();
            if kind == Kind::List && cells.len() > 1 {
                // Pushes are applied fastest in the order in which they were made.
                cells.sort_by_cached_key(|(name, _)| position::drafted_index(name));
            }
            for (name, touched) in cells {
                let cell = CellId::Element(kind, name);
                let left = !pending.is_cleared && pending.swept & !kind.bit() == 0;
                let base = pending.base.filter(|_| left);
                // A document holds its packed values without cells of their own (rule 22).
                let is_held = || {
                    base.is_some_and(|base| {
                        kind == Kind::Json || base.has_cell(&cell, self.origins)
                    })
                };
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

    /// Writes the remaining elements of a Bloom filter. It has no counters, and so needs no watermarks.
    fn write_loaded(&mut self) {
        for (name, value) in self.pending.loaded() {
            self.out.push(&Effect::Put {
                key: self.key,
                cell: CellId::Element(Kind::Bloom, name),
                value,
                watermarks: Watermarks::default(),
            });
        }
    }

    fn write_adds(&mut self) {
        let key = self.key;
        for (kind, cells) in self.pending.written() {
            for (element, touched) in cells.iter() {
                if let Some(Addition {
                    start, sum, own, ..
                }) = touched.addition
                {
                    if let Some(base) = self.pending.base_of(kind)
                        && self.origins.admits_generations()
                        && !touched.replaced
                        && self.pending.hide.is_nothing()
                    {
                        let cell = base.cell(kind, element, self.origins);
                        fold_ended_sums((key, kind, element), &cell, own, self.origins, self.out);
                    }
                    self.out.push(&Effect::Add {
                        key,
                        kind,
                        element,
                        start,
                        sum,
                    });
                }
            }
        }
    }
}
