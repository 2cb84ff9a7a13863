//! Saves a renewed key from a removal by expiry (merge-model.md, rule 11).
//!
//! A master that has missed the renewal takes the key for expired, and a client's write there begins by removing the old
//! content. So the renewing master writes that content again before it takes the removal, from a record or from a state.
//! The elements get the stamp of their generation, and lose against all that clients have written since.

use super::author::Author;
use super::naming::Touch;
use super::{Draft, Objects};
use crate::cell::Cell;
use crate::cell::counter::Entry;
use crate::codec::DecodeError;
use crate::effect::{CellId, Effect, EffectReader, EffectWriter, Kind, Watermarks};
use crate::generation::{Naming, Span};
use crate::hidden::Hidden;
use crate::object::fields::{FieldEnd, is_marker_time, requested, scheduled};
use crate::object::{Current, Object, Observed, TtlDot};
use crate::origin::{Dot, OriginIndex};
use crate::position;
use crate::record::RECORD_BYTES_MAX;
use crate::rules::{Rule, off};
use crate::stamp::{Stamp, ms_of};
use crate::vv::VersionVector;
use std::collections::BTreeMap;

/// Size of the effects at which a restoration continues in another record.
const PART_BYTES: usize = RECORD_BYTES_MAX / 2;

/// The news that another master has removed content of a key as expired.
#[derive(Debug, Clone, Copy)]
pub struct Lapse<'a> {
    generations: Span,
    /// The deadline that has passed for that master, or 0 if it is unknown.
    end: Stamp,
    /// The state that has brought the news. Its source may have heard of the renewal after the removal.
    state: Option<&'a Object>,
    /// The field of a hash, if only that has expired.
    field: Option<&'a [u8]>,
}

impl<'a> Lapse<'a> {
    /// Returns the lapses that the effects of a record report, each with its key. Those of fields show only by the
    /// `stamp` of the record.
    pub fn in_record(
        effects: &'a [u8],
        stamp: Stamp,
    ) -> Result<Vec<(&'a [u8], Self)>, DecodeError> {
        let mut reader = EffectReader::new(effects);
        let (mut lapses, mut passed) = (Vec::new(), BTreeMap::new());
        while let Some(effect) = reader.next_effect()? {
            match effect {
                Effect::Remove { key, .. }
                    if let Some((end, field)) = passed_field(&effect, stamp) =>
                {
                    passed.insert((key, field), end);
                }
                // An increment has begun the field again.
                Effect::Add {
                    key,
                    kind: Kind::Hash,
                    element,
                    start: 0,
                    ..
                } if let Some(end) = passed.get(&(key, element)) => {
                    let lapse = Self {
                        generations: Span::NONE,
                        end: *end,
                        state: None,
                        field: Some(element),
                    };
                    lapses.push((key, lapse));
                }
                _ => lapses.extend(effect.key().zip(Self::in_effect(&effect))),
            }
        }
        Ok(lapses)
    }

    /// Whether an effect of a record with this stamp may belong to a lapse.
    #[inline]
    pub fn may_show_in(effect: &Effect<'_>, stamp: Stamp) -> bool {
        Self::in_effect(effect).is_some() || passed_field(effect, stamp).is_some()
    }

    /// Returns the lapse of a key that an effect reports.
    #[inline]
    fn in_effect(effect: &Effect<'_>) -> Option<Self> {
        let (generations, end) = match *effect {
            Effect::Expire { end, .. } => (Span::up_to(end), end),
            Effect::Put {
                cell: CellId::Absence,
                value,
                ..
            } => (Naming::of_value(value, 0)?.1.span, 0),
            _ => return None,
        };
        (!generations.is_none()).then_some(Self {
            generations,
            end,
            state: None,
            field: None,
        })
    }

    /// Returns the lapse in a state, unless it is among the records `held`.
    pub fn in_state(object: &'a Object, held: &VersionVector) -> Option<Self> {
        let news = object.absences().filter(|one| !held.covers(one.dot));
        let generations = news.fold(Span::NONE, |all, one| all.union(one.naming.span));
        (!generations.is_none()).then_some(Self {
            generations,
            end: 0,
            state: Some(object),
            field: None,
        })
    }

    /// Writes again the content that it takes from a key which the local group has renewed. `seen` are the records that
    /// the other master had observed. A large key takes several records, so call this until it writes nothing.
    ///
    /// Without generations the elements get the time of the record, so those for which `is_newer` holds are left out.
    pub fn restore(
        self,
        author: Author<'_>,
        seen: &VersionVector,
        is_newer: impl Fn(&[u8]) -> bool,
        out: &mut EffectWriter,
    ) {
        if let Some(field) = self.field {
            self.restore_field(field, author, seen, out);
            return;
        }
        let Author { now, origins, .. } = author;
        let Some((object, kind)) = self.renewed(author, seen) else {
            return;
        };
        let hidden = object.hidden(now);
        let key = object.key();
        let namer = author.namer(key);
        let is_taken = |(kind, (name, cell)): &(Kind, (&[u8], Cell<'_>))| {
            let left = self
                .state
                .map_or_default(|it| it.cell(*kind, name, origins));
            is_taken(cell, &hidden, seen, &left) && (namer.is_some() || !is_newer(name))
        };
        let kinds = Kind::ALL.into_iter().filter(|it| it.owner() == kind);
        let cells = kinds.flat_map(|kind| object.cells(kind).map(move |it| (kind, it)));
        let mut taken = cells.filter(is_taken).peekable();
        if taken.peek().is_none() {
            return;
        }
        match namer {
            Some(namer) => _ = namer.proceed((kind, Touch::Restoration), &hidden, false, out),
            None if hidden.is_nothing() => {}
            None => return,
        }
        for (kind, (name, cell)) in taken {
            let (name, value) = match kind {
                Kind::String => (&[][..], object.string(now, origins)),
                _ => (name, cell.read(kind, &hidden, origins)),
            };
            let (mut watermarks, mut position) = (Vec::new(), Vec::new());
            let scope = Observed::Element(kind, name);
            object.observed_watermarks(scope, false, origins, &mut watermarks);
            if kind == Kind::List {
                position::to_record(name, origins, &mut position);
            }
            out.push(&Effect::Put {
                key,
                cell: CellId::Element(kind, if kind == Kind::List { &position } else { name }),
                value: &value.unwrap_or_default(),
                watermarks: Watermarks(&watermarks),
            });
            if kind == Kind::String || out.bytes().len() >= PART_BYTES {
                return;
            }
        }
    }

    /// Writes a field again with its expiry, if it lasts by one of the local group that the other master has missed.
    fn restore_field(
        self,
        field: &[u8],
        author: Author<'_>,
        seen: &VersionVector,
        out: &mut EffectWriter,
    ) -> Option<()> {
        let Author { now, origins, .. } = author;
        let object = author.object.filter(|_| !off(Rule::Restoration))?;
        let value = object.element(Kind::Hash, field, now, origins)?;
        let deadline = object.field_end(field, now, origins)?;
        let lasting = object.lasting_sums(Kind::Hash, field, now, origins);
        let cell = lasting.unwrap_or_else(|| object.cell(Kind::Hash, field, origins));
        let group = origins.named(author.own?).server_id;
        let is_renewal = |(dot, end): &(Dot, FieldEnd)| {
            origins.named(dot.origin).server_id == group
                && !seen.covers(*dot)
                && end.deadline >= now
                && ms_of(end.deadline) > ms_of(self.end)
                && (!cell.dots.is_empty() || (1..ms_of(self.end)).contains(&end.birth_ms()))
        };
        let is_renewed = object.field_ends(field, origins).iter().any(is_renewal);
        (is_renewed && is_taken(&cell, &object.hidden(now), seen, &Cell::default()))
            .then_some(())?;
        let objects = Only(object);
        let mut draft = Draft::new(&objects, origins, author.own, now);
        draft.set_concurrency(author.concurrency);
        draft.put(object.key(), Kind::Hash, field, &value);
        draft.expire_field(object.key(), field, requested(deadline));
        draft.finish(out);
        Some(())
    }

    /// Returns the key and its type, if it lasts by a TTL of the local group that the other master has missed.
    fn renewed<'o>(self, author: Author<'o>, seen: &VersionVector) -> Option<(&'o Object, Kind)> {
        let Author { now, origins, .. } = author;
        let object = author.object.filter(|_| !off(Rule::Restoration))?;
        let kind = object.kind(now, origins)?;
        let Current { span, write, .. } = object.current(kind, now)?;
        // The TTL of a generation that the other master has never seen renews nothing.
        let is_unseen = write.created() > seen.high(write.dot.origin) && self.state.is_none();
        let is_of_new_key = |ttl: &TtlDot| is_unseen && ttl.span == Span::of(write.stamp);
        let group = origins.named(author.own?).server_id;
        let is_renewed = object.ttl_writes().any(|ttl| {
            origins.named(ttl.dot.origin).server_id == group
                && (self.state.is_some() || !seen.covers(ttl.dot))
                && !is_of_new_key(&ttl)
                && ttl.applies_to(span)
                && ttl.applies_to(self.generations)
                && ttl.deadline >= now
                && ms_of(ttl.deadline) > ms_of(self.end)
        });
        (is_renewed && span.meets(self.generations)).then_some((object, kind))
    }
}

/// Returns the deadline and the field, if an effect takes a deadline from the schedule that has passed at `stamp`.
#[inline]
fn passed_field<'e>(effect: &Effect<'e>, stamp: Stamp) -> Option<(Stamp, &'e [u8])> {
    let Effect::Remove {
        cell: CellId::Element(Kind::FieldExpiry, name),
        ..
    } = *effect
    else {
        return None;
    };
    Some(scheduled(name)).filter(|(end, _)| *end < stamp && !is_marker_time(*end))
}

/// The one object of a draft.
struct Only<'o>(&'o Object);

impl Objects for Only<'_> {
    fn object(&self, key: &[u8]) -> Option<&Object> {
        Some(self.0).filter(|it| it.key() == key)
    }
}

/// Whether a removal that has observed `seen`, and has `left` this of a cell, changes its visible value.
fn is_taken(cell: &Cell<'_>, hidden: &Hidden, seen: &VersionVector, left: &Cell<'_>) -> bool {
    let goes = |dot: Dot| seen.covers(dot) && left.dots.iter().all(|one| one.dot != dot);
    let shrinks = |(origin, entry): (OriginIndex, Entry)| {
        let is_whole = |(whose, other): &(OriginIndex, Entry)| {
            *whose == origin
                && other.start == entry.start
                && other.removed_sequence <= entry.removed_sequence
        };
        let first = entry.start.min(entry.sequence);
        let sequence = first.max(entry.removed_sequence + 1);
        seen.covers(Dot { origin, sequence }) && !left.counts.iter().any(is_whole)
    };
    let mut values = cell.visible(hidden).map(|one| one.dot).peekable();
    (values.peek().is_some() && values.all(goes)) || cell.live_entries(hidden).any(shrinks)
}
