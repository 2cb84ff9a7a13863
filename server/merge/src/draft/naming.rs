//! The effects with which a writer names generations (merge-model.md, rule 24). Drafts and the hot path share them.

use super::author::Author;
use crate::concurrency::Concurrency;
use crate::effect::{CellId, Effect, EffectWriter, Kind, Watermarks};
use crate::end::End;
use crate::generation::{Naming, Role, Span, generation_after};
use crate::hidden::{Discarded, Hidden};
use crate::object::{Current, Object, Observed};
use crate::rules::{Rule, off};
use crate::stamp::{Stamp, ms_of};

/// The floor of an absence that beats nothing.
const NO_FLOOR: Stamp = 1;

/// What a record does to a key that stays visible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Touch {
    /// It writes no content: it removes elements, or changes the TTL.
    NoContent,
    /// It writes elements or increments.
    Parts,
    /// It writes the value of a string or a patch, which belong to their generation.
    Text,
    /// It writes elements again that belong to their generation.
    Restoration,
}

impl Touch {
    fn dates_elements(self) -> bool {
        self == Self::Restoration || (self == Self::Text && !off(Rule::DatedChanges))
    }
}

/// The writer of one key, if it names generations.
#[derive(Debug, Clone, Copy)]
pub(super) struct Namer<'a> {
    pub(super) author: Author<'a>,
    pub(super) key: &'a [u8],
}

impl<'a> Author<'a> {
    /// Returns the writer of `key` if it has to name generations.
    #[inline]
    pub(super) fn namer(self, key: &'a [u8]) -> Option<Namer<'a>> {
        let names = self.names_new_keys() || self.object.is_some_and(Object::is_named);
        names.then_some(Namer { author: self, key })
    }

    /// Says that the preceding clear is no `DEL`, but has only removed what was hidden.
    pub(super) fn report_expiry(self, key: &'a [u8], hidden: &Hidden, out: &mut EffectWriter) {
        match self.namer(key) {
            Some(namer) => namer.note_expiry(hidden, out),
            None => self.mark_as_expired(key, hidden.most(), out),
        }
    }
}

impl Namer<'_> {
    fn put(&self, cell: CellId<'_>, value: &[u8], out: &mut EffectWriter) {
        out.push(&Effect::Put {
            key: self.key,
            cell,
            value,
            watermarks: Watermarks::default(),
        });
    }

    fn generation_after(&self, above: Stamp) -> Stamp {
        let Author {
            clock,
            own,
            origins,
            ..
        } = self.author;
        let server_id = own.map_or_default(|own| origins.named(own).server_id);
        generation_after(above, clock, server_id)
    }

    fn newest_generation(&self) -> Stamp {
        let writes = self.author.object.into_iter().flat_map(Object::type_cells);
        writes.map(|one| one.stamp).max().unwrap_or(0)
    }

    /// Returns the generation of a replacement or removal. That takes all earlier ones, and so follows only the clock.
    #[inline]
    pub(super) fn replacing_generation(&self) -> Stamp {
        let newest = self.newest_generation();
        let is_recent = ms_of(newest) == ms_of(self.author.clock);
        self.generation_after(if is_recent { newest } else { 0 })
    }

    /// Whether a removal has to leave an absence. In a single group, only the writes of a failed primary could meet it.
    pub(super) fn leaves_absences(&self) -> bool {
        let Author {
            concurrency,
            own,
            origins,
            ..
        } = self.author;
        let is_heir = |own| {
            origins
                .heir()
                .is_some_and(|it| it.origin == origins.named(own))
        };
        match concurrency {
            Concurrency::Always => !off(Rule::Absences),
            Concurrency::AfterFailover => !own.is_some_and(is_heir),
            Concurrency::Excluded => false,
        }
    }

    fn put_absence(&self, floor: Stamp, expired: Span, out: &mut EffectWriter) {
        // The floor of a `DEL` is its time, but that of an expiry is older.
        let time = if expired.is_none() {
            0
        } else {
            self.author.now
        };
        let naming = Naming {
            role: Role::Absent,
            span: expired,
            deadline: time,
            written: time,
            ..Naming::default()
        };
        self.put(CellId::Absence, &naming.to_value(floor), out);
    }

    pub(super) fn remove_absences(&self, out: &mut EffectWriter) {
        if self.author.object.is_some_and(Object::has_absence) {
            out.push(&Effect::Remove {
                key: self.key,
                cell: CellId::Absence,
                watermarks: Watermarks::default(),
            });
        }
    }

    /// Follows the clear of a `DEL`, so that it wins against an earlier replacement.
    pub(super) fn note_removal(&self, out: &mut EffectWriter) {
        self.put_absence(self.replacing_generation(), Span::NONE, out);
    }

    /// Follows the removal of hidden content. It lets a master that has renewed the key tell that from a `DEL`.
    pub(super) fn note_expiry(&self, hidden: &Hidden, out: &mut EffectWriter) {
        let object = self.author.object.filter(|_| hidden.has_expired());
        let Some(object) = object.filter(|_| self.leaves_absences()) else {
            return;
        };
        let (expired, floor) = object.expired_generations(self.author.now);
        let earlier = object.absences().map(|one| one.naming.span);
        self.put_absence(floor.max(NO_FLOOR), earlier.fold(expired, Span::union), out);
    }

    /// Writes the type of a key that a change to a part creates. Returns the generation.
    pub(super) fn create(&self, what: (Kind, Touch), out: &mut EffectWriter) -> Span {
        self.begin(what, Naming::NEW, out)
    }

    fn begin(&self, (kind, touch): (Kind, Touch), created: u64, out: &mut EffectWriter) -> Span {
        let naming = Naming {
            role: Role::Parts,
            dates_elements: touch.dates_elements(),
            created,
            ..Naming::default()
        };
        let generation = self.generation_after(self.newest_generation());
        self.put(CellId::Type(kind), &naming.to_value(generation), out);
        Span::of(generation)
    }

    /// Writes the type of a key that the record replaces. If it `keeps_ttl`, concurrent changes of the TTL apply to it.
    /// Returns the generations whose TTLs apply.
    pub(super) fn replace(&self, kind: Kind, keeps_ttl: bool, out: &mut EffectWriter) -> Span {
        let generation = self.replacing_generation();
        let mut naming = Naming::WHOLE;
        if keeps_ttl && let Some(current) = self.current(kind) {
            naming.span = current.span.union(Span::of(generation));
            naming.created = self.creation(&current);
            self.observe_deadline(&mut naming);
        }
        self.remove_absences(out);
        self.put(CellId::Type(kind), &naming.to_value(generation), out);
        naming.span.union(Span::of(generation))
    }

    pub(super) fn current(&self, kind: Kind) -> Option<Current> {
        self.author.object?.current(kind, self.author.now)
    }

    pub(super) fn deadline(&self) -> Option<Stamp> {
        self.author.object?.visible_deadline(self.author.now)
    }

    fn observe_deadline(&self, naming: &mut Naming) {
        if let Some(deadline) = self.deadline() {
            (naming.deadline, naming.written) = (deadline, self.author.now);
        }
    }

    /// Returns the sequence at which the local origin has created all of the key, or 0.
    fn creation(&self, current: &Current) -> u64 {
        let writes = self.author.object.into_iter().flat_map(Object::type_writes);
        if writes
            .map(|one| Some(one.dot.origin))
            .all(|it| it == self.author.own)
        {
            current.write.created()
        } else {
            0
        }
    }

    /// Whether the key has several generations.
    pub(super) fn is_divided(&self) -> bool {
        let object = self.author.object.filter(|it| it.has_rival_generations());
        let mut writes = object.into_iter().flat_map(Object::type_writes);
        let first = writes.next();
        writes.any(|one| Some(one.stamp) != first.map(|it| it.stamp))
    }

    /// Removes the hidden content, all types, and the TTLs that do not apply to `kept`.
    pub(super) fn discard(&self, hidden: &Hidden, kept: Span, out: &mut EffectWriter) {
        let origins = self.author.origins;
        let mut watermarks = Vec::new();
        if let Some(object) = self.author.object {
            object.observed_watermarks(Observed::Hidden(hidden), false, origins, &mut watermarks);
        }
        out.push(&Effect::Discard {
            key: self.key,
            hidden: &Discarded::encode(hidden, kept, origins),
            watermarks: Watermarks(&watermarks),
        });
    }

    /// Precedes a change of a key that is visible with this type. It removes what is `hidden`, and names the generation
    /// if a concurrent removal could leave the change without it. The caller writes a TTL itself if it `sets_ttl`, for
    /// the generations that this returns.
    pub(super) fn proceed(
        &self,
        (kind, touch): (Kind, Touch),
        hidden: &Hidden,
        sets_ttl: bool,
        out: &mut EffectWriter,
    ) -> Span {
        let deadline = self.deadline();
        let must_name = !hidden.is_nothing()
            || match touch {
                Touch::NoContent => false,
                Touch::Parts => sets_ttl || deadline.is_some() || self.is_divided(),
                Touch::Text | Touch::Restoration => true,
            };
        if !must_name && !sets_ttl {
            return Span::NONE;
        }
        let current = self.current(kind);
        if let Some(current) = current.filter(|_| !must_name) {
            return current.span;
        }
        if !hidden.is_nothing() {
            self.discard(hidden, current.map_or_default(|it| it.span), out);
            self.note_expiry(hidden, out);
        }
        let Some(current) = current else {
            // What has survived a removal becomes a generation, with the TTL that it shows.
            let span = self.begin((kind, touch), 0, out);
            if let Some(deadline) = deadline.filter(|_| !sets_ttl) {
                self.put_ttl(deadline, span, out);
            }
            return span;
        };
        let generation = current.write.stamp;
        let mut naming = Naming {
            role: if current.is_whole {
                Role::Whole
            } else {
                Role::Parts
            },
            dates_elements: touch.dates_elements(),
            created: self.creation(&current),
            ..Naming::default()
        };
        if current.span != Span::of(generation) {
            naming.span = current.span;
        }
        if !sets_ttl {
            self.observe_deadline(&mut naming);
        }
        self.put(CellId::Type(kind), &naming.to_value(generation), out);
        current.span
    }

    /// Writes the TTL of these generations.
    pub(super) fn put_ttl(&self, deadline: Stamp, generations: Span, out: &mut EffectWriter) {
        let end = End::of(deadline, self.author.object.map_or(0, Object::newest));
        self.put(CellId::Ttl, &end.encode_with_span(generations), out);
    }
}
