//! Garbage collection: lives that are over, dead counter entries, expired keys (MODEL.md, rules 9 to 11).

use super::{History, Last};
use crate::origin::{Dot, Origin, OriginIndex};
use crate::rules::{Rule, off};
use crate::stamp::Stamp;

impl History {
    /// Whether a life is over for this instance: closed, and the settled context of every member
    /// covers the record that closed it. Nothing of it can come any more (rule 10).
    pub fn over(&self, life: &Origin, members: &[u32]) -> bool {
        let Some(by) = self.ends.get(life) else {
            return false;
        };
        if off(Rule::ClosedLives) {
            return true;
        }
        let covers = |index: OriginIndex, last: &Last| {
            let settled = last.settled.as_ref();
            index == by.origin || settled.is_some_and(|context| context.covers(*by))
        };
        members.iter().all(|member| {
            self.living()
                .any(|(index, origin, last)| origin.server_id == *member && covers(index, last))
        })
    }

    /// Lives that were heard and not closed: each speaks for its group. A closed one does not, whatever
    /// group has its server id now.
    fn living(&self) -> impl Iterator<Item = (OriginIndex, Origin, &Last)> {
        let heard = self.origins.iter().zip(&self.last);
        heard
            .filter(|(_, last)| !last.is_closed && last.context.is_some())
            .map(|((index, origin), last)| (index, origin, last))
    }

    /// Notes which lives are complete ([`Origins::is_complete`](crate::Origins::is_complete)): none
    /// while there are holes, and the own one alone while the members are not known. Returns whether
    /// that changes anything.
    pub fn find_complete(&mut self, own: Option<OriginIndex>, members: Option<&[u32]>) -> bool {
        let is_whole = !self.vv.has_holes();
        let lives = self.origins.iter();
        let complete: Vec<bool> = lives
            .map(|(index, life)| {
                let is_over = || members.is_some_and(|members| self.over(&life, members));
                is_whole && (own == Some(index) || is_over())
            })
            .collect();
        self.origins.set_complete(complete)
    }

    /// Whether a dead contribution of this origin, last removed by this record, may go: its origin
    /// has seen the removal, or its life is over (rule 9). Never while there are holes.
    pub fn may_drop(
        &self,
        origin: OriginIndex,
        remover: Dot,
        own: Option<OriginIndex>,
        members: &[u32],
    ) -> bool {
        if self.vv.has_holes() {
            return false;
        }
        off(Rule::Owner)
            || own == Some(origin)
            || self
                .last_context(origin)
                .is_some_and(|context| context.covers(remover))
            || self
                .origins
                .origin(origin)
                .is_some_and(|life| self.over(&life, members))
    }

    /// The largest stamp in the last record of any life, of the groups that are asked for.
    pub fn latest_stamp(&self, of: impl Fn(u32) -> bool) -> Stamp {
        let lives = self.origins.iter();
        let of_group = lives.filter(|(_, origin)| of(origin.server_id));
        let stamps = of_group.filter_map(|(index, _)| Some(self.last.get(index.at())?.stamp));
        stamps.max().unwrap_or(0)
    }

    /// The newest life of a group that was heard.
    pub fn newest_life(&self, group: u32) -> Option<OriginIndex> {
        let lives = self
            .living()
            .filter(|(_, origin, _)| origin.server_id == group);
        let newest = lives.max_by_key(|(_, origin, last)| (origin.epoch, last.stamp, *origin));
        newest.map(|(index, _, _)| index)
    }

    /// Whether the last record of a life was written past this end, by a writer that knew these deadlines.
    pub fn has_passed(
        &self,
        life: OriginIndex,
        end: Stamp,
        ttls: impl IntoIterator<Item = Dot>,
    ) -> bool {
        let last = self.last.get(life.at());
        last.is_some_and(|last| {
            let knew = |dot: Dot| {
                let context = last.context.as_ref();
                dot.origin == life || context.is_some_and(|context| context.covers(dot))
            };
            last.stamp > end && ttls.into_iter().all(knew)
        })
    }

    /// Whether the newest life of a group has passed this end, and knew these deadlines when it did
    /// (rule 11). True for the own group.
    pub fn heard(
        &self,
        group: u32,
        own_group: u32,
        end: Stamp,
        ttls: impl IntoIterator<Item = Dot>,
    ) -> bool {
        if off(Rule::Heard) || group == own_group {
            return true;
        }
        let newest = self.newest_life(group);
        newest.is_some_and(|life| self.has_passed(life, end, ttls))
    }
}
