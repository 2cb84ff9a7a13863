//! Reads the generations of a key: which have lost, and when each one expires (merge-model.md, rule 24).
//!
//! Each write of a type cell is one *life*. A writer removes its own expired content before it begins another
//! generation, so all that an origin has in a key belongs to the life that it has written last.

use super::general::General;
use super::head::{TtlDot, TypeDot};
use super::table::Table;
use super::{Form, Object};
use crate::effect::Kind;
use crate::generation::{Role, Span};
use crate::hidden::{Hidden, Rivalry};
use crate::rules::{Rule, off};
use crate::stamp::{NEVER, Stamp, ms_of, stamp_of_ms};
use smallvec::SmallVec;

/// When the content of a life expires.
#[derive(Debug, Clone, Copy)]
struct Term {
    /// [`NEVER`] without a TTL.
    end: Stamp,
    /// The stamp up to which content expires then. It is later if a faster clock has stamped some.
    upto: Stamp,
    /// The deadline of content from after `end`, whose writer had missed that the TTL was shortened.
    last_end: Stamp,
    /// Whether any TTL applies. `PERSIST` writes one that never passes.
    has_ttl: bool,
}

impl Term {
    fn hidden_upto(self, now: Stamp) -> Stamp {
        match now {
            _ if now <= self.end => 0,
            _ if now <= self.last_end => self.upto,
            _ => self.upto.max(self.last_end),
        }
    }

    fn deadline(self, now: Stamp) -> Stamp {
        if now <= self.end {
            self.end
        } else {
            self.last_end
        }
    }
}

#[derive(Debug, Clone, Copy)]
struct Life {
    write: TypeDot,
    term: Term,
    is_whole: bool,
    /// Whether a removal has taken its TTL, so that it has only the deadline that its writer had observed.
    is_orphan: bool,
    /// Whether its content has joined another generation, whose term it has.
    has_joined: bool,
}

/// The generation in which a write continues a key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Current {
    pub(crate) write: TypeDot,
    pub(crate) is_whole: bool,
    /// The generations that it unites.
    pub(crate) span: Span,
}

/// The lives of a key, newest first.
#[derive(Debug)]
pub(crate) struct Lives {
    all: SmallVec<Life, 2>,
    /// The latest replacement or removal of the whole key.
    winner: Option<TypeDot>,
    /// Whether the key has the value of a string.
    has_value: bool,
}

impl Lives {
    pub(crate) fn of(general: &General) -> Self {
        let values = general.table(Kind::String).and_then(|it| it.rows().next());
        let values = values.filter(|row| row.name.is_empty());
        let values = values.map_or_default(|row| row.cell().dots);
        let is_whole = |one: &TypeDot| match one.naming.role {
            Role::Unnamed => values.iter().any(|value| value.dot == one.dot),
            role => role == Role::Whole,
        };
        let contenders = general.types.iter();
        let contenders = contenders.filter(|one| one.is_absence() || is_whole(one));
        let winner = contenders.max_by_key(|one| (one.stamp, !one.is_absence()));
        let life = |write: &TypeDot| Life::of(*write, is_whole(write), general);
        let types = general.types.iter().filter(|one| !one.is_absence());
        let mut lives = Self {
            all: types.map(life).collect(),
            winner: winner.copied().filter(|_| !off(Rule::LaterReplacement)),
            has_value: !values.is_empty(),
        };
        if lives.all.len() > 1 {
            lives.join();
        }
        lives
    }

    /// Returns the generation before which all have lost, or 0.
    pub(crate) fn floor(&self) -> Stamp {
        self.winner.map_or(0, |one| one.stamp)
    }

    pub(crate) fn winner(&self) -> Option<TypeDot> {
        self.winner
    }

    /// Gives the survivors of a generation that was removed or replaced the term of the next one.
    fn join(&mut self) {
        // Concurrent writes can name one generation with different deadlines.
        let order = |it: &Life| (it.write.stamp, it.term.last_end, it.term.end, it.write.kind);
        self.all.sort_by_key(|it| std::cmp::Reverse(order(it)));
        if off(Rule::OwnTtl) {
            let longest = self.all.iter().map(|it| it.term).filter(|it| it.has_ttl);
            if let Some(longest) = longest.max_by_key(|it| it.end) {
                self.all.iter_mut().for_each(|it| it.term = longest);
            }
            return;
        }
        let floor = self.floor();
        for at in 0..self.all.len() {
            let life = self.all[at];
            let succeeds = |next: &&Life| {
                let is_over = life.write.stamp < floor || life.is_orphan;
                (is_over || next.write.kind != life.write.kind)
                    && next.write.stamp >= floor
                    && (life.write.stamp + 1..=life.term.end).contains(&next.write.stamp)
            };
            let next = self.all[..at].iter().rfind(succeeds);
            if let Some(next) = next.or_else(|| self.value_over(&life)).copied() {
                self.all[at].term = next.term;
                self.all[at].has_joined = true;
            }
        }
    }

    /// Returns the `SET` whose value a life of a string has not observed, although it began while that was visible.
    fn value_over(&self, life: &Life) -> Option<&Life> {
        let is_parts = life.write.kind == Kind::String && life.write.naming.role == Role::Parts;
        self.all.iter().find(|set| {
            is_parts
                && set.write.kind == Kind::String
                && set.write.stamp == self.floor()
                && (set.write.stamp + 1..=set.term.end).contains(&life.write.stamp)
        })
    }

    /// Whether the content that a life has dated is hidden at all times.
    fn has_lost(&self, life: &Life) -> bool {
        let write = life.write;
        if write.kind != Kind::String {
            return write.stamp < self.floor() && (life.is_whole || write.naming.dates_elements);
        }
        write.stamp < self.floor() || self.value_over(life).is_some() || self.is_baseless(life)
    }

    /// Whether a removal has taken the value to which the changes in a life belong.
    fn is_baseless(&self, life: &Life) -> bool {
        life.is_whole && life.write.kind == Kind::String && !self.has_value
    }

    /// Iterates over the writes of the generations that have lost.
    pub(crate) fn losers(&self) -> impl Iterator<Item = TypeDot> {
        let lost = self.all.iter().filter(|it| self.has_lost(it));
        lost.map(|it| it.write)
    }

    pub(crate) fn hidden(&self, now: Stamp) -> Hidden {
        let mut rivalry = Rivalry::default();
        for loser in self.losers() {
            rivalry.winner = self.floor();
            if loser.kind == Kind::String {
                rivalry.losers.push(loser.stamp);
            }
        }
        let uptos = self.all.iter().map(|it| it.term.hidden_upto(now));
        let mut upto = uptos.max().unwrap_or(0);
        if upto == 0 {
            return Hidden::new(0, rivalry);
        }
        // Content of an origin without a life of its own stays if it may belong to any that lasts.
        for life in &self.all {
            let (origin, own) = (life.write.dot.origin, life.term.hidden_upto(now));
            match rivalry.exceptions.iter_mut().find(|it| it.0 == origin) {
                Some((_, other)) => *other = own.min(*other),
                None => rivalry.exceptions.push((origin, own)),
            }
            if now <= life.term.last_end {
                let birth = stamp_of_ms(ms_of(life.write.span().first));
                upto = upto.min(own.max(birth.saturating_sub(1)));
            }
        }
        Hidden::new(upto, rivalry)
    }

    /// Iterates over the lives of which some content may be visible.
    fn lasting(&self, now: Stamp) -> impl Iterator<Item = &Life> + Clone {
        self.all.iter().filter(move |it| now <= it.term.last_end)
    }

    /// Returns the latest deadline that any lasting life has at `now`, or 0.
    pub(crate) fn deadline(&self, now: Stamp) -> Stamp {
        let terms = self.lasting(now).filter(|it| it.term.has_ttl);
        terms.map(|it| it.term.deadline(now)).max().unwrap_or(0)
    }

    /// Returns the time up to which no life expires, which may be [`NEVER`].
    pub(crate) fn first_deadline(&self) -> Stamp {
        self.all.iter().map(|it| it.term.end).min().unwrap_or(NEVER)
    }

    /// Returns the time after which all lives have expired, which may be [`NEVER`].
    pub(crate) fn last_deadline(&self) -> Stamp {
        let ends = self.all.iter().map(|it| it.term.last_end);
        ends.max().unwrap_or(0)
    }

    /// Returns the generations of which some content has expired.
    pub(crate) fn expired(&self, now: Stamp) -> Span {
        let expired = self.all.iter().filter(|it| it.term.end < now);
        expired.fold(Span::NONE, |all, it| all.union(it.write.span()))
    }

    /// Returns the generation that a write of this type continues, or `None` if it has to begin one.
    pub(crate) fn current(&self, kind: Kind, now: Stamp) -> Option<Current> {
        let is_open = |it: &&Life| {
            it.write.kind == kind
                && it.write.stamp >= self.floor()
                && !it.has_joined
                && !self.is_baseless(it)
        };
        let open = self.lasting(now).filter(is_open);
        let first = open
            .clone()
            .max_by_key(|it| (it.is_whole, it.write.stamp))?;
        // An orphan has no TTL that could apply, but a renewal has to name it.
        let is_heritage =
            |it: &&Life| it.has_joined && it.is_orphan && it.write.stamp >= self.floor();
        let united = open.chain(self.lasting(now).filter(is_heritage));
        Some(Current {
            write: first.write,
            is_whole: first.is_whole,
            span: united.fold(Span::NONE, |all, it| all.union(it.write.span())),
        })
    }
}

impl Life {
    fn of(write: TypeDot, is_whole: bool, general: &General) -> Self {
        // An unnamed `SET` has written its type and its TTL under one dot.
        let is_of_another = |ttl: &TtlDot| {
            let mut others = general.types.iter().filter(|it| it.stamp != write.stamp);
            ttl.span.is_none() && others.any(|it| it.dot == ttl.dot)
        };
        let applies = |ttl: &&TtlDot| write.is_named_by(ttl) && !is_of_another(ttl);
        let ttls = general.counted_ttl().filter(applies);
        let request = ttls.map(|it| (it.deadline, it.stamp));
        let request = request.reduce(|one, other| (one.0.max(other.0), one.1.max(other.1)));
        let observed = Some(write.naming.deadline).filter(|it| *it != 0);
        let (end, seen) = request.unwrap_or((observed.unwrap_or(NEVER), 0));
        let late = observed.filter(|_| write.naming.written > end);
        Self {
            write,
            term: Term {
                end,
                upto: end.max(seen),
                last_end: late.map_or(end, |late| late.max(end)),
                has_ttl: request.is_some() || observed.is_some(),
            },
            is_whole,
            is_orphan: request.is_none() && observed.is_some(),
            has_joined: false,
        }
    }
}

impl General {
    /// Whether any write names a generation.
    #[inline]
    pub(crate) fn is_named(&self) -> bool {
        match (&self.types[..], &self.ttl[..]) {
            ([only], []) => only.naming.is_named(),
            _ => self.has_any_name(),
        }
    }

    #[inline(never)]
    fn has_any_name(&self) -> bool {
        self.types.iter().any(|one| one.naming.is_named())
            || self.ttl.iter().any(|one| !one.span.is_none())
    }

    /// Returns the lives, unless the TTL cell alone tells what is hidden.
    #[inline]
    pub(crate) fn lives(&self) -> Option<Box<Lives>> {
        let is_plain = match (&self.types[..], &self.ttl[..]) {
            ([only], [] | [_]) if !only.naming.is_named() => only.expires_by(self.ttl.first()),
            ([only], [] | [_]) => {
                only.expires_by(self.ttl.first()) && !self.tables.iter().any(Table::is_patched)
            }
            _ => !self.is_named(),
        };
        if is_plain { None } else { self.read_lives() }
    }

    #[inline(never)]
    fn read_lives(&self) -> Option<Box<Lives>> {
        let lives = Lives::of(self);
        (!lives.all.is_empty()).then(|| Box::new(lives))
    }
}

impl Object {
    /// Whether any write names a generation. Further writes then have to do so as well.
    #[inline]
    pub(crate) fn is_named(&self) -> bool {
        match self.form() {
            Form::Packed(bytes) => super::packed::is_named(bytes),
            Form::Counted(counted) => counted.is_named(),
            Form::Small(small) => small.is_named(),
            Form::General(general) => general.is_named(),
        }
    }

    /// Returns the lives of a key that may have several, or one that has lost.
    pub(crate) fn lives(&self) -> Option<Lives> {
        match self.form() {
            Form::General(general) => Some(Lives::of(general)),
            Form::Counted(counted) => Some(Lives::of(&counted.head())),
            Form::Packed(_) | Form::Small(_) => None,
        }
    }

    /// See [`Lives::current`]. The key must be visible, with this type.
    #[inline]
    pub(crate) fn current(&self, kind: Kind, now: Stamp) -> Option<Current> {
        let (write, value) = match self.form() {
            Form::Counted(_) | Form::General(_) => return self.lives()?.current(kind, now),
            Form::Small(small) => (small.born(), None),
            Form::Packed(bytes) => {
                let scalar = super::Scalar::read(bytes);
                (scalar.type_write()?, scalar.value.map(|(dot, ..)| dot))
            }
        };
        let is_whole = match write.naming.role {
            Role::Absent => return None,
            Role::Whole if kind == Kind::String && value.is_none() => return None,
            Role::Unnamed => value == Some(write.dot),
            role => role == Role::Whole,
        };
        Some(Current {
            write,
            is_whole,
            span: write.span(),
        })
    }

    /// Returns the generations that have expired, and the latest replacement or removal, of a key that has hidden content.
    pub(crate) fn expired_generations(&self, now: Stamp) -> (Span, Stamp) {
        if let Some(lives) = self.lives() {
            return (lives.expired(now), lives.floor());
        }
        self.type_writes().next().map_or_default(|only| {
            let is_whole = only.naming.role == Role::Whole;
            (only.span(), if is_whole { only.stamp } else { 0 })
        })
    }
}
