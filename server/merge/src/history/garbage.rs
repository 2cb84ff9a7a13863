//! Garbage collection: origins that are over, and dead contributions to counters (merge-model.md, rules 9 and 10).

use super::{History, Last};
use crate::origin::{Dot, Origin, OriginIndex};
use crate::rules::{Rule, off};
use crate::stamp::Stamp;
use tandem_proto::ServerId;

impl History {
    /// Whether an origin is over: it is closed, and the settled context of every member covers the record that closed
    /// it. No further record of it can arrive (rule 10).
    pub fn is_over(&self, origin: &Origin, members: &[ServerId]) -> bool {
        let Some(by) = self.ends.get(origin) else {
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
            self.open_origins()
                .any(|(index, origin, last)| origin.server_id == *member && covers(index, last))
        })
    }

    /// Returns the origins that a settled record of `own` closes: those that have written, have certainly ended, and
    /// are not closed yet.
    pub fn closable(
        &self,
        own: OriginIndex,
        has_ended: impl Fn(OriginIndex, &Origin) -> bool,
    ) -> Vec<Origin> {
        let earlier = self.origins.iter().filter(|(index, origin)| {
            *index != own
                && self.vv.high(*index) > 0
                && !self.ends.contains_key(origin)
                && has_ended(*index, origin)
        });
        earlier.map(|(_, origin)| origin).collect()
    }

    /// Whether other members wait for a settled record of `own` before they treat a closed origin as over.
    pub fn is_settlement_awaited(&self, own: OriginIndex) -> bool {
        let last = self.last.get(own.at());
        let settled = last.and_then(|last| last.settled.as_ref());
        let is_covered = |by: &Dot| settled.is_some_and(|context| context.covers(*by));
        self.ends
            .values()
            .any(|by| by.origin != own && !is_covered(by))
    }

    /// Iterates over the unclosed origins that have written. Each represents its group; a closed origin does not,
    /// because another group may have its server id by now.
    pub(super) fn open_origins(&self) -> impl Iterator<Item = (OriginIndex, Origin, &Last)> {
        let heard = self.origins.iter().zip(&self.last);
        heard
            .filter(|(_, last)| !last.is_closed && last.context.is_some())
            .map(|((index, origin), last)| (index, origin, last))
    }

    /// Recomputes which origins are [complete](crate::Origins::is_complete). While there are holes, no origin is
    /// complete; while the members are unknown, only the local one. Returns whether the result has changed.
    pub fn find_complete(
        &mut self,
        own: Option<OriginIndex>,
        members: Option<&[ServerId]>,
    ) -> bool {
        let is_whole = !self.vv.has_holes();
        let complete: Vec<bool> = self
            .origins
            .iter()
            .map(|(index, origin)| {
                let has_ended = || members.is_some_and(|members| self.is_over(&origin, members));
                is_whole && (own == Some(index) || has_ended())
            })
            .collect();
        self.origins.set_complete(complete)
    }

    /// Whether a dead contribution of `origin` may be dropped: that origin has observed the `remover`, or is over (rule
    /// 9). Always false while there are holes.
    pub fn may_drop(
        &self,
        origin: OriginIndex,
        remover: Dot,
        own: Option<OriginIndex>,
        members: &[ServerId],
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
                .is_some_and(|named| self.is_over(&named, members))
    }

    /// Returns the largest stamp among the last records of the groups that `of` selects by server id.
    pub fn latest_stamp(&self, of: impl Fn(ServerId) -> bool) -> Stamp {
        let of_group = self
            .origins
            .iter()
            .filter(|(_, origin)| of(origin.server_id));
        let stamps = of_group.filter_map(|(index, _)| Some(self.last.get(index.at())?.stamp));
        stamps.max().unwrap_or(0)
    }

    /// Returns the newest unclosed origin of a group that has written.
    pub fn newest_origin(&self, group: ServerId) -> Option<OriginIndex> {
        let of_group = self
            .open_origins()
            .filter(|(_, origin, _)| origin.server_id == group);
        let newest = of_group.max_by_key(|(_, origin, last)| (origin.epoch, last.stamp, *origin));
        newest.map(|(index, _, _)| index)
    }
}
