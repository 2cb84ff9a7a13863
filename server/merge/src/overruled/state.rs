//! The conflicts between two states of a key, or between the same parts of them (merge-model.md, rule 6).

use super::contest::{Contest, is_set_by, typed};
use super::found::Found;
use super::text;
use crate::cell::rank;
use crate::effect::Kind;
use crate::object::{Object, TypeDot};
use crate::origin::{Dot, Origins};
use crate::vv::VersionVector;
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
}

/// Finds the writes that [`merge_objects`](crate::merge_objects) overrules for the same arguments.
pub fn compare_states(
    mine: Option<&Object>,
    my_vv: &VersionVector,
    theirs: Option<&Object>,
    their_vv: &VersionVector,
    origins: &Origins,
    found: &mut Found,
) {
    let Some((mine, theirs)) = mine.zip(theirs) else {
        return;
    };
    let key = mine.key();
    let mine = State {
        object: mine,
        other_vv: their_vv,
    };
    let theirs = State {
        object: theirs,
        other_vv: my_vv,
    };
    let mut contest = Contest {
        key,
        origins,
        found,
    };
    compare_types(&mut contest, mine, theirs);
    compare_types(&mut contest, theirs, mine);
    for kind in Kind::ALL {
        compare_values(&mut contest, kind, mine, theirs);
    }
    for one in mine.object.ttl_writes().filter(|one| mine.is_news(one.dot)) {
        for other in theirs.object.ttl_writes() {
            let are_sets = is_set_by(mine.object, one.dot) && is_set_by(theirs.object, other.dot);
            if theirs.is_news(other.dot) && !are_sets {
                contest.expiries([one, other]);
            }
        }
    }
}

fn compare_values(contest: &mut Contest<'_>, kind: Kind, mine: State<'_>, theirs: State<'_>) {
    for (name, cell) in mine.object.cells(kind) {
        if !text::is_contestable(kind, name) {
            continue;
        }
        for one in cell.dots.into_iter().filter(|one| mine.is_news(one.dot)) {
            for other in theirs.object.cell(kind, name, contest.origins).dots {
                if theirs.is_news(other.dot) {
                    contest.values(kind, name, [one, other]);
                }
            }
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
        || !winning.object.has_visible(latest.kind, 0)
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
            let sums = cell.live_entries(0).map(|(origin, entry)| {
                let sequence = entry.sequence;
                (Dot { origin, sequence }, entry.stamp)
            });
            for (dot, stamp) in values.chain(sums) {
                if losing.is_news(dot) && noted.insert(dot) {
                    let loser = typed(losing.object, TypeDot { kind, dot, stamp }, origins);
                    contest.hidden(loser, winner);
                }
            }
        }
    }
}
