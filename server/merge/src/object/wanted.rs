//! The pages that a command will need, so that they can be read before it runs.

use super::{Object, Repr, Table};
use crate::collection::order::{Order, Target, ascending};
use crate::collection::rows::{MissingPages, Rows};
use crate::effect::Kind;
use std::ops::Range;

/// Most elements of a range whose pages are searched.
const RANGE_MAX: usize = 4096;
/// Most members of a removed range whose pages in the order by name are searched.
const REMOVED_MAX: usize = 256;

/// The elements of a collection that a command is going to use.
#[derive(Debug, Clone, Copy)]
pub enum Wanted<'a> {
    /// The element with this name.
    Named(&'a [u8]),
    /// The same as `Named`, and the member's place in the order by score.
    Ranked(&'a [u8]),
    /// The place of a score and a member in the order by score.
    Scored(f64, &'a [u8]),
    /// A range of a sorted set.
    Range(Bounds),
    /// The same as `Range`, and its members by name.
    Removed(Bounds),
    /// All elements, unless there are many thousands.
    All,
}

/// The first and the last member of a range of a sorted set.
#[derive(Debug, Clone, Copy)]
pub enum Bounds {
    /// Negative ranks count from the end.
    Ranks(i64, i64),
    /// Scores.
    Scores(f64, f64),
}

impl Bounds {
    /// Returns the ranks of the first members in the range, unless that takes pages which are missing.
    fn reach(self, scores: &Rows, missing: &mut MissingPages<'_>) -> Option<Range<usize>> {
        let Range { start, end } = match self {
            Self::Ranks(first, last) => indexes(first, last, scores.len()),
            Self::Scores(min, max) => {
                let keys = [ascending(min), ascending(max).saturating_add(1)];
                let (order, name) = (Order::Score, &[]);
                let are_held = keys.map(|key| scores.reach(&Target { order, key, name }, missing));
                if are_held.contains(&false) {
                    missing.has_more = true;
                    return None;
                }
                let [start, end] = keys.map(|key| scores.count_below(key, order));
                start..end
            }
        };
        Some(start..end.min(start + RANGE_MAX))
    }
}

/// Resolves the inclusive range from `start` to `stop` among `count` elements. Negative indexes count from the end.
pub fn indexes(start: i64, stop: i64, count: usize) -> Range<usize> {
    let count = count as i64;
    let from_front = |at: i64| if at < 0 { at.saturating_add(count) } else { at };
    let (start, end) = (
        from_front(start).max(0),
        from_front(stop).min(count - 1) + 1,
    );
    if start < end {
        start as usize..end as usize
    } else {
        0..0
    }
}

impl Table {
    fn reach(&self, wanted: Wanted<'_>, missing: &mut MissingPages<'_>) {
        let shown = self.shown();
        match (wanted, self.kind) {
            (Wanted::Ranked(name), Kind::Zset) => {
                let target = Target::named(name);
                if !shown.reach(&target, missing) {
                    missing.has_more = true;
                } else if let Some(score) = shown.value(&target) {
                    let target = Target::new(Order::Score, name, score);
                    self.by_score().reach(&target, missing);
                }
            }
            (Wanted::Named(name) | Wanted::Ranked(name), Kind::Hash | Kind::Set | Kind::Zset) => {
                shown.reach(&Target::named(name), missing);
            }
            (Wanted::Scored(score, name), Kind::Zset) => {
                let target = Target::new(Order::Score, name, &score.to_le_bytes());
                self.by_score().reach(&target, missing);
            }
            (Wanted::Range(bounds), Kind::Zset) => {
                if let Some(range) = bounds.reach(self.by_score(), missing) {
                    self.by_score().reach_range(range, missing);
                }
            }
            (Wanted::Removed(bounds), Kind::Zset) => self.reach_removed(bounds, missing),
            (Wanted::All, Kind::Hash | Kind::Set | Kind::Zset) if shown.len() <= RANGE_MAX => {
                shown.reach_range(0..RANGE_MAX, missing);
                if self.kind == Kind::Zset {
                    self.by_score().reach_range(0..RANGE_MAX, missing);
                }
            }
            _ => {}
        }
    }

    fn reach_removed(&self, bounds: Bounds, missing: &mut MissingPages<'_>) {
        let scores = self.by_score();
        let Some(range) = bounds.reach(scores, missing) else {
            return;
        };
        let range = range.start..range.end.min(range.start + REMOVED_MAX);
        if !scores.reach_range(range.clone(), missing) {
            missing.has_more = true;
            return;
        }
        for (name, _) in scores.pairs(range) {
            self.shown().reach(&Target::named(name), missing);
        }
    }
}

impl Object {
    /// Searches the pages of a hash, set or sorted set that are on the paths to some elements.
    pub fn find_missing(&self, wanted: Wanted<'_>, missing: &mut MissingPages<'_>) {
        if let Repr::General(general) = &self.0
            && let Some(table) = general.tables.first().filter(|table| table.has_pages())
        {
            table.reach(wanted, missing);
        }
    }
}
