//! Merging the history of another instance, and tracking missing records: holes, losses and the base of the log
//! (merge-model.md, rules 3, 6 and 7).

use super::{History, Last, Refused};
use crate::origin::{Dot, OriginIndex};
use crate::rules::{Rule, off};
use crate::stamp::Stamp;
use crate::vv::{Row, VersionVector};

impl History {
    /// Adds another instance's origins to the local table, and returns their local indexes.
    fn learn(&mut self, theirs: &Self) -> Vec<OriginIndex> {
        let origins = theirs.origins.iter();
        origins
            .map(|(_, origin)| self.origins.intern(origin))
            .collect()
    }

    /// Returns another instance's history, translated to local indexes. Adds its origins to the local table.
    #[must_use]
    pub fn adopt(&mut self, theirs: &Self) -> Self {
        let map = self.learn(theirs);
        if map.iter().enumerate().all(|(at, index)| index.at() == at) {
            return Self {
                origins: self.origins.clone(),
                changed: Vec::new(),
                is_changed: Vec::new(),
                ..theirs.clone()
            };
        }
        let at = |index: OriginIndex| map.get(index.at()).copied().unwrap_or(index);
        let dot = |dot: Dot| Dot {
            origin: at(dot.origin),
            ..dot
        };
        let mut out = Self {
            origins: self.origins.clone(),
            vv: theirs.vv.translate(at),
            base: theirs.base.translate(at),
            ends: theirs
                .ends
                .iter()
                .map(|(origin, by)| (*origin, dot(*by)))
                .collect(),
            lost: theirs.lost.iter().map(|lost| dot(*lost)).collect(),
            seen: theirs.seen,
            ..Self::default()
        };
        out.close_all();
        for (index, last) in theirs.last.iter().enumerate() {
            let last = out.translate(last, at);
            *out.last_mut(at(OriginIndex(index as u32))) = last;
        }
        out
    }

    /// Translates another instance's information about an origin to local indexes.
    fn translate(&self, last: &Last, at: impl Fn(OriginIndex) -> OriginIndex) -> Last {
        let carry = |vector: &VersionVector| {
            let mut vector = vector.translate(&at);
            self.share(&mut vector);
            vector
        };
        Last {
            context: last.context.as_ref().map(carry),
            stamp: last.stamp,
            settled: last.settled.as_ref().map(carry),
            is_closed: last.is_closed,
        }
    }

    /// Merges `theirs` into the history of a side tree: joins the version vectors, takes the contexts of the origins
    /// that advance, and unites the closed origins. `theirs` may use another table of origins. The base of the log is
    /// unchanged until [`switch`](Self::switch).
    pub fn join_state(&mut self, theirs: &Self) {
        let map = self.learn(theirs);
        for (index, last) in theirs.last.iter().enumerate() {
            let theirs_high = theirs.vv.high(OriginIndex(index as u32));
            self.take_last(map[index], theirs_high, last, &map);
        }
        let mut vv = theirs.vv.translate(|index| map[index.at()]);
        self.share(&mut vv);
        let before = self.vv.clone();
        self.vv.join(&vv);
        assert!(
            before.within(&self.vv),
            "a merge must keep the local records"
        );
        assert!(
            vv.within(&self.vv),
            "a merge must add the records of the source"
        );
        self.join_ends(theirs, &map);
        self.seen = self.seen.max(theirs.seen);
        self.mark_all_changed();
    }

    /// Takes another instance's information about an origin that it holds up to `high`, if that is newer than ours.
    fn take_last(&mut self, origin: OriginIndex, high: u64, last: &Last, map: &[OriginIndex]) {
        let raised = high > self.vv.high(origin);
        let mine = self.last_mut(origin);
        let unheard = mine.context.is_none() && mine.stamp == Stamp::default();
        if (raised || unheard) && !off(Rule::Contexts) {
            let last = self.translate(last, |index| map[index.at()]);
            *self.last_mut(origin) = last;
        }
    }

    /// Adds the origins that `theirs` knows as closed.
    fn join_ends(&mut self, theirs: &Self, map: &[OriginIndex]) {
        for (origin, by) in &theirs.ends {
            self.ends.entry(*origin).or_insert(Dot {
                origin: map[by.origin.at()],
                ..*by
            });
        }
        self.close_all();
    }

    /// Switches to the history of a side tree, which has caught up with the local log. The base of the log rises for
    /// each origin that the merge has advanced or whose holes it has filled; the log must no longer serve records at or
    /// below the base.
    ///
    /// One of the two tables of origins must be a prefix of the other.
    pub fn switch(&mut self, side: Self, own: Option<OriginIndex>) -> Result<(), Refused> {
        for (index, origin) in side.origins.iter() {
            if self.origins.intern(origin) != index {
                return Err(Refused::UnknownOrigin { index: index.0 });
            }
        }
        if let Some(own) = own
            && side.vv.high(own) > self.vv.high(own)
        {
            let (have, got) = (self.vv.high(own), side.vv.high(own));
            return Err(Refused::Cloned {
                origin: self.named(own),
                have,
                got,
            });
        }
        self.check_not_closed(own, |origin| side.ends.contains_key(origin))?;
        for (origin, row) in side.vv.rows() {
            let before = self.vv.row(origin);
            if row.high > before.high {
                self.base.set_row(
                    origin,
                    Row {
                        high: row.high,
                        holes: Vec::new(),
                    },
                );
            } else if let Some(filled) = highest_filled(before, row) {
                self.base.set_row(
                    origin,
                    Row {
                        high: filled,
                        holes: Vec::new(),
                    },
                );
            }
        }
        self.seen = self.seen.max(side.seen);
        (self.vv, self.last, self.ends) = (side.vv, side.last, side.ends);
        let mut base = std::mem::take(&mut self.base);
        self.share(&mut base);
        self.base = base;
        self.mark_all_changed();
        Ok(())
    }

    /// Whether this instance may merge the state of a source with this version vector (rule 7). The source must have no
    /// holes. If this instance has holes, the source must fill them and also hold all local records, which it pulls
    /// from our log first: no other instance knows which content of the holes was removed in the meantime.
    pub fn may_take(&self, source: &VersionVector) -> bool {
        if off(Rule::HoleSource) {
            return true;
        }
        if source.has_holes() {
            return false;
        }
        off(Rule::RepairOrder)
            || !self.vv.has_holes()
            || (self.vv.within(source)
                && self
                    .vv
                    .holes()
                    .all(|(origin, _, last)| source.high(origin) >= last))
    }

    /// Whether the log has all records that a receiver lacks. Otherwise the receiver needs a full resync.
    pub fn can_serve(&self, receiver: &VersionVector) -> bool {
        self.base.reached_by(receiver)
    }

    /// Advances to another instance's version vector without receiving the data; the difference becomes a hole (rule
    /// 7). The log is kept: it serves records up to the hole, and the repair needs it.
    pub fn start_from_now(&mut self, theirs: &Self) {
        let map = self.learn(theirs);
        for (index, row) in theirs.vv.rows() {
            let origin = map[index.at()];
            let have = self.vv.high(origin);
            if row.high <= have {
                continue;
            }
            let mine = self.vv.row_mut(origin);
            mine.high = row.high;
            if !off(Rule::Holes) {
                match mine.holes.last_mut() {
                    Some(hole) if hole.1 == have => hole.1 = row.high,
                    _ => mine.holes.push((have + 1, row.high)),
                }
            }
            let last = theirs.last.get(index.at()).cloned().unwrap_or_default();
            *self.last_mut(origin) = self.translate(&last, |index| map[index.at()]);
            self.mark_changed(origin);
        }
        self.join_ends(theirs, &map);
    }

    /// Declares a record lost because no instance holds it. Only the operator or an administrator does this.
    pub fn declare_lost(&mut self, dot: Dot) {
        self.lost.insert(dot);
        if self.vv.high(dot.origin) > 0 {
            self.vv.row_mut(dot.origin).fill(dot.sequence, dot.sequence);
            self.mark_changed(dot.origin);
        }
        self.skip_lost();
    }

    /// Gives up all records in holes, which count as held from now on, and returns their number. An administrator does
    /// this for a primary that cannot be repaired.
    pub fn give_up_holes(&mut self) -> u64 {
        let holes: Vec<(OriginIndex, u64, u64)> = self.vv.holes().collect();
        for (origin, first, last) in &holes {
            self.vv.row_mut(*origin).fill(*first, *last);
            self.mark_changed(*origin);
        }
        holes.iter().map(|(_, first, last)| last - first + 1).sum()
    }

    /// Advances the version vector past lost records that are next in sequence.
    pub fn skip_lost(&mut self) {
        if self.lost.is_empty() {
            return;
        }
        for dot in self.lost.clone() {
            if dot.sequence == self.vv.high(dot.origin) + 1 {
                self.vv.raise(dot.origin, dot.sequence);
                self.mark_changed(dot.origin);
            }
        }
    }

    /// Records that the whole log was purged. Returns false, and changes nothing, while there are holes.
    pub fn purge_all(&mut self) -> bool {
        if self.vv.has_holes() {
            return false;
        }
        let mut base = VersionVector::new();
        for (origin, row) in self.vv.rows() {
            base.raise(origin, row.high);
        }
        self.base = base;
        true
    }
}

/// Returns the highest sequence that is in a hole of `before` but not of `now`.
fn highest_filled(before: &Row, now: &Row) -> Option<u64> {
    let mut top = None;
    for (first, last) in &before.holes {
        let mut sequence = *last;
        while sequence >= *first {
            match now
                .holes
                .iter()
                .find(|hole| (hole.0..=hole.1).contains(&sequence))
            {
                None => {
                    top = Some(sequence);
                    break;
                }
                Some(hole) if hole.0 <= *first => break,
                Some(hole) => sequence = hole.0 - 1,
            }
        }
    }
    top
}
