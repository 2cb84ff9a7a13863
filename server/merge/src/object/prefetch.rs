//! The memory and the pages that a command will need, so that they can be fetched early.

use super::general::General;
use super::{Object, Repr, Table};
use crate::collection::order::{Order, Target, ascending};
use crate::collection::rows::{MissingPages, Rows};
use crate::effect::Kind;
use crate::position::Side;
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
    /// The member at one end of a sorted set.
    Popped(Side),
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
        let (start, end) = match self {
            Self::Ranks(first, last) => {
                let len = scores.len() as i64;
                let from_start = |rank: i64| if rank < 0 { rank + len } else { rank };
                let clamped = |rank: i64| rank.clamp(0, len) as usize;
                let end = from_start(last).saturating_add(1);
                (clamped(from_start(first)), clamped(end))
            }
            Self::Scores(min, max) => {
                let keys = [ascending(min), ascending(max).saturating_add(1)];
                let (order, name) = (Order::Score, &[]);
                let are_held = keys.map(|key| scores.reach(&Target { order, key, name }, missing));
                if are_held.contains(&false) {
                    missing.has_more = true;
                    return None;
                }
                keys.map(|key| scores.count_below(key, order)).into()
            }
        };
        Some(start..end.min(start + RANGE_MAX))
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
            (Wanted::Popped(side), Kind::Zset) => {
                let rank = if side == Side::Left { 0 } else { -1 };
                self.reach_removed(Bounds::Ranks(rank, rank), missing);
            }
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
    /// Returns the address and size of the object's first allocation.
    #[inline]
    pub fn memory(&self) -> (*const u8, usize) {
        match &self.0 {
            Repr::Inline(bytes) => (bytes.as_ptr(), bytes.len()),
            Repr::General(general) => (
                std::ptr::from_ref::<General>(general).cast(),
                size_of::<General>(),
            ),
        }
    }

    /// Returns the leaf in which a large hash, set or sorted set would have an element after `before` similar commands.
    /// Empty for other objects.
    #[inline]
    pub fn element_memory(&self, wanted: Wanted<'_>, before: usize) -> &[u8] {
        let found = self.locate(wanted, before);
        found.map_or(&[], |(rows, target)| rows.memory(&target))
    }

    /// Searches the pages of a hash, set or sorted set that are on the paths to some elements.
    pub fn find_missing(&self, wanted: Wanted<'_>, missing: &mut MissingPages<'_>) {
        if let Repr::General(general) = &self.0
            && let Some(table) = general.tables.first().filter(|table| table.has_pages())
        {
            table.reach(wanted, missing);
        }
    }

    #[inline]
    fn locate<'o: 'n, 'n>(
        &'o self,
        wanted: Wanted<'n>,
        before: usize,
    ) -> Option<(&'o Rows, Target<'n>)> {
        let Repr::General(general) = &self.0 else {
            return None;
        };
        let table = general.tables.first()?;
        let name = match (wanted, table.kind) {
            (Wanted::Named(name) | Wanted::Ranked(name), Kind::Hash | Kind::Set | Kind::Zset) => {
                Some(name)
            }
            (Wanted::Popped(side), Kind::Zset) if table.shown().is_tree() => {
                table.by_score().held_name(side, before)
            }
            _ => None,
        };
        Some((table.shown(), Target::named(name?)))
    }
}
