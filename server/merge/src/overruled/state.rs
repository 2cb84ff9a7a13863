//! The conflicts between two states of a key, or between the same parts of them (merge-model.md, rule 6).

use super::contest::{Contest, shown, typed};
use super::document::Document;
use super::expiry::disagree;
use super::found::Found;
use super::removals::Removals;
use super::replaced::Replaced;
use super::text;
use crate::cell::{Cell, rank};
use crate::effect::{CellId, Kind};
use crate::generation::Naming;
use crate::hidden::NOTHING;
use crate::object::{Object, TypeDot, merge_objects};
use crate::origin::{Dot, Origins};
use crate::vv::VersionVector;
use std::cell::OnceCell;
use std::collections::BTreeSet;

/// One state, with the version vector of the other.
#[derive(Clone, Copy)]
struct State<'a> {
    object: &'a Object,
    other_vv: &'a VersionVector,
}

impl State<'_> {
    /// Whether no write of the other state has observed this one. A write in a hole may have been observed.
    fn is_news(self, dot: Dot) -> bool {
        dot.sequence > self.other_vv.high(dot.origin)
    }

    fn has_new_value(self, cell: &Cell<'_>) -> bool {
        cell.dots.iter().any(|one| self.is_news(one.dot))
    }

    fn has_new_increment(self, cell: &Cell<'_>) -> bool {
        cell.live_entries(&NOTHING).any(|(origin, entry)| {
            let sequence = entry.sequence;
            self.is_news(Dot { origin, sequence })
        })
    }
}

/// Finds the writes that [`merge_objects`] overrules for the same arguments.
pub fn compare_states(
    mine: Option<&Object>,
    my_vv: &VersionVector,
    theirs: Option<&Object>,
    their_vv: &VersionVector,
    origins: &Origins,
    found: &mut Found,
) {
    Comparison::default().next_part(mine, my_vv, theirs, their_vv, origins, found);
}

/// The comparison of two states of one key, part by part.
#[derive(Debug, Default)]
pub struct Comparison {
    replaced: Replaced,
    has_seen_root: bool,
}

impl Comparison {
    /// Does the work of [`compare_states`] for the next range of elements.
    pub fn next_part(
        &mut self,
        mine: Option<&Object>,
        my_vv: &VersionVector,
        theirs: Option<&Object>,
        their_vv: &VersionVector,
        origins: &Origins,
        found: &mut Found,
    ) {
        compare_cells(mine, my_vv, theirs, their_vv, origins, found);
        let states = [(mine, their_vv), (theirs, my_vv)].map(|(object, other_vv)| {
            let object = object.filter(|it| it.has_visible(Kind::Json, &NOTHING))?;
            Some(State { object, other_vv })
        });
        if my_vv.is_empty() || states.iter().all(Option::is_none) {
            return;
        }
        let merged = merge_objects(mine.cloned(), my_vv, theirs.cloned(), their_vv, origins);
        let object = &merged.unwrap_or_else(|| Object::new(&[]));
        let merged = Document { object, origins };
        for state in states.into_iter().flatten() {
            let object = state.object;
            let document = Document { object, origins };
            if !self.has_seen_root {
                self.replaced.compare_root(document, merged);
            }
            let mut contest = Contest::new(object.key(), origins, found);
            self.replaced
                .compare(document, merged, |dot| state.is_news(dot), &mut contest);
        }
        self.has_seen_root = true;
    }
}

fn compare_cells(
    mine: Option<&Object>,
    my_vv: &VersionVector,
    theirs: Option<&Object>,
    their_vv: &VersionVector,
    origins: &Origins,
    found: &mut Found,
) {
    let Some(mine) = mine else {
        return;
    };
    let mut contest = Contest::new(mine.key(), origins, found);
    let removals = Removals {
        mine,
        my_vv,
        theirs,
        their_vv,
    };
    removals.infer(&mut contest);
    let Some(theirs) = theirs else {
        return;
    };
    let mine = State {
        object: mine,
        other_vv: their_vv,
    };
    let theirs = State {
        object: theirs,
        other_vv: my_vv,
    };
    let states = States {
        mine,
        theirs,
        merged: OnceCell::new(),
    };
    for (one, other) in [(mine, theirs), (theirs, mine)] {
        compare_types(&mut contest, one, other);
        states.compare_patches(&mut contest, one, other);
    }
    for kind in Kind::ALL {
        states.compare_values(&mut contest, kind);
    }
    states.compare_field_deadlines(&mut contest);
    states.compare_generations(&mut contest);
    states.compare_deadlines(&mut contest);
}

/// Both states of a key.
struct States<'a> {
    mine: State<'a>,
    theirs: State<'a>,
    /// The result of the merge. Few comparisons need it.
    merged: OnceCell<Object>,
}

impl States<'_> {
    fn merged(&self, origins: &Origins) -> &Object {
        self.merged.get_or_init(|| {
            let mine = Some(self.mine.object.clone());
            let theirs = Some(self.theirs.object.clone());
            merge_objects(
                mine,
                self.theirs.other_vv,
                theirs,
                self.mine.other_vv,
                origins,
            )
            .unwrap_or_default()
        })
    }

    fn are_rivals(&self, one: Dot, other: Dot) -> bool {
        (self.mine.is_news(one) && self.theirs.is_news(other))
            || (self.mine.is_news(other) && self.theirs.is_news(one))
    }

    fn compare_values(&self, contest: &mut Contest<'_>, kind: Kind) {
        let Self { mine, theirs, .. } = *self;
        let origins = contest.origins;
        for (name, cell) in mine.object.cells(kind) {
            let has_value = mine.has_new_value(&cell);
            let has_increment = mine.has_new_increment(&cell);
            let is_changed = has_value || has_increment;
            if !is_changed || !text::is_contestable(kind, name) {
                continue;
            }
            let rivals = theirs.object.cell(kind, name, origins);
            for one in cell.dots.iter().filter(|one| mine.is_news(one.dot)) {
                for other in rivals.dots.iter().filter(|it| theirs.is_news(it.dot)) {
                    contest.values(kind, name, [(mine.object, *one), (theirs.object, *other)]);
                }
            }
            let is_mixed = (has_value && theirs.has_new_increment(&rivals))
                || (has_increment && theirs.has_new_value(&rivals));
            if is_mixed && text::can_hide_increments(kind) {
                let merged = self.merged(origins).cell(kind, name, origins);
                contest.increments(kind, name, &merged, &|one, other| {
                    self.are_rivals(one, other)
                });
            }
        }
    }

    /// Notes the patches of `losing` that those of `winning` overwrite.
    fn compare_patches(&self, contest: &mut Contest<'_>, winning: State<'_>, losing: State<'_>) {
        if winning.object.patched(Kind::String).is_none() {
            return;
        }
        let are_rivals = |one, other| self.are_rivals(one, other);
        for (name, cell) in losing.object.cells(Kind::String) {
            if let Some(patch) = shown(&cell, contest.origins)
                && !name.is_empty()
                && losing.is_news(patch.dot)
            {
                contest.patch(name, patch, winning.object, &are_rivals);
            }
        }
    }

    fn compare_field_deadlines(&self, contest: &mut Contest<'_>) {
        let mut fields: BTreeSet<&[u8]> = BTreeSet::new();
        for state in [self.mine, self.theirs] {
            for (name, cell) in state.object.cells(Kind::FieldExpiry) {
                if state.has_new_value(&cell) {
                    fields.extend(CellId::Element(Kind::FieldExpiry, name).expiring_field());
                }
            }
        }
        for field in fields {
            let merged = self.merged(contest.origins);
            contest.field_deadlines(merged, field, &|one, other| self.are_rivals(one, other));
        }
    }

    fn compare_generations(&self, contest: &mut Contest<'_>) {
        let has_news = |it: State<'_>| it.object.type_cells().any(|one| it.is_news(one.dot));
        let is_named = self.mine.object.is_named() || self.theirs.object.is_named();
        if is_named && has_news(self.mine) && has_news(self.theirs) {
            let merged = self.merged(contest.origins);
            contest.generations(merged, &|one, other| self.are_rivals(one, other));
        }
    }

    fn compare_deadlines(&self, contest: &mut Contest<'_>) {
        let are_rivals = |one, other| self.are_rivals(one, other);
        let is_disputed = self.mine.object.ttl_writes().any(|one| {
            let mut others = self.theirs.object.ttl_writes();
            others.any(|other| are_rivals(one.dot, other.dot) && disagree(one, other))
        });
        if is_disputed {
            let merged = self.merged(contest.origins);
            contest.deadlines(merged, &are_rivals);
        }
    }
}

/// Notes the writes of `losing` that a type hides which `winning` has created.
fn compare_types(contest: &mut Contest<'_>, winning: State<'_>, losing: State<'_>) {
    let origins = contest.origins;
    let order = |one: &TypeDot| rank(one.dot, one.stamp, origins);
    let latest = winning.object.type_writes().max_by_key(order);
    let Some(latest) = latest.filter(|one| winning.is_news(one.dot)) else {
        return;
    };
    let mut rivals = losing.object.type_writes();
    if rivals.any(|one| losing.is_news(one.dot) && order(&one) > order(&latest))
        || !winning.object.has_visible(latest.kind, &NOTHING)
    {
        return;
    }
    let winner = typed(winning.object, latest, origins);
    let mut noted = BTreeSet::new();
    for kind in Kind::ALL
        .into_iter()
        .filter(|kind| kind.owner() != latest.kind)
    {
        for (_, cell) in losing.object.cells(kind) {
            let values = cell.dots.iter().map(|one| (one.dot, one.stamp));
            let sums = cell.live_entries(&NOTHING).map(|(origin, entry)| {
                let sequence = entry.sequence;
                (Dot { origin, sequence }, entry.stamp)
            });
            for (dot, stamp) in values.chain(sums) {
                if losing.is_news(dot) && noted.insert(dot) {
                    let write = TypeDot {
                        kind,
                        dot,
                        stamp,
                        naming: Naming::default(),
                    };
                    let loser = typed(losing.object, write, origins);
                    contest.hidden(loser, winner);
                }
            }
        }
    }
}
