//! Decides when a writer may delete an expired key (merge-model.md, rule 11). The server and the simulator share this
//! code.
//!
//! A write that arrives after the deletion would bring the key back without its TTL, or extend the TTL of a deleted
//! value. So every group, including the local one, has to rule out such a write:
//!
//! ```text
//! newest origin of the group    has written after the expiry time, and had observed the expiry
//! all its other origins         are covered by a settled record of the newest origin
//! ```
//!
//! The settled record is required even if no other origin is known: a failed master may have written records that no
//! other instance has received.
//!
//! A group can also lose records that it has already sent, with its disk or in a power failure. Its settled record does
//! not cover them. So a confirmation counts only if its writer had observed the newest origin of that group, and with
//! it the end of what the earlier ones could send.

use super::{History, Last};
use crate::origin::{Dot, Origin, OriginIndex};
use crate::rules::{Rule, off};
use crate::stamp::Stamp;
use crate::vv::VersionVector;
use tandem_proto::ServerId;

/// A key or field that is past its expiry.
#[derive(Debug, Clone, Copy)]
pub struct Expired<'a> {
    /// The expiry time.
    pub end: Stamp,
    /// The records that set the expiry time.
    pub by: &'a [Dot],
    /// Whether the local origin created the key, and no write to it was sent to another group.
    pub is_only_here: bool,
}

/// The origins that have to confirm an expiry, as a writer knows them at one moment.
#[derive(Debug)]
pub struct Sweep<'h> {
    history: &'h History,
    own: Option<OriginIndex>,
    /// Whether the last local record is older than the news of a member's newest origin.
    is_own_outdated: bool,
    /// The newest origin of each other member; `None` if one is unknown or outdated, or a group is not settled.
    witnesses: Option<Vec<OriginIndex>>,
}

impl<'h> Sweep<'h> {
    /// Finds the origins to wait for. `is_presumed_settled` selects origins that need no settled record: a writer
    /// without other instances in its group, or one that has waited too long for them.
    pub fn new(
        history: &'h History,
        own: Option<OriginIndex>,
        own_group: ServerId,
        members: &[ServerId],
        is_presumed_settled: &dyn Fn(Origin) -> bool,
    ) -> Self {
        let is_settled = |writer: &OriginIndex| {
            history.is_settled(*writer) || is_presumed_settled(history.named(*writer))
        };
        let others = members.iter().filter(|member| **member != own_group);
        let newest = others.map(|member| history.newest_origin(*member));
        let current: Vec<OriginIndex> = newest.clone().flatten().chain(own).collect();
        let is_outdated = |writer: &OriginIndex| {
            let mut origins = current.iter();
            origins.any(|origin| history.knew_only_predecessors(*writer, *origin))
        };
        let can_confirm = |writer: &OriginIndex| is_settled(writer) && !is_outdated(writer);
        let newest: Option<Vec<OriginIndex>> = newest.collect();
        let witnesses = newest.filter(|writers| {
            off(Rule::Unclosed)
                || (own.as_ref().is_some_and(is_settled) && writers.iter().all(can_confirm))
        });
        Self {
            history,
            own,
            is_own_outdated: own.as_ref().is_some_and(is_outdated),
            witnesses,
        }
    }

    /// Whether no write to the key from before its expiry can still arrive.
    pub fn may_remove(&self, key: &Expired<'_>) -> bool {
        let have_passed =
            |writers: &Vec<OriginIndex>| writers.iter().all(|writer| self.has_passed(*writer, key));
        key.is_only_here || off(Rule::Heard) || self.witnesses.as_ref().is_some_and(have_passed)
    }

    /// Whether no write can still arrive that is concurrent with an absence (rule 24). The source of a one-way
    /// duplication observes nothing, so it only has to pass the time.
    pub fn may_settle(&self, absence: &Expired<'_>) -> bool {
        let has_passed = |writer: &OriginIndex| {
            let is_observable = |dot: &&Dot| self.history.knew_group(*writer, dot.origin);
            let by: Vec<Dot> = absence.by.iter().filter(is_observable).copied().collect();
            self.has_passed(
                *writer,
                &Expired {
                    by: &by,
                    ..*absence
                },
            )
        };
        let have_passed = |writers: &Vec<OriginIndex>| writers.iter().all(has_passed);
        off(Rule::Heard) || self.witnesses.as_ref().is_some_and(have_passed)
    }

    /// Whether other members wait for a record of this writer before they may remove the key.
    pub fn owes_heartbeat(&self, key: &Expired<'_>) -> bool {
        let is_unconfirmed = self.own.is_some_and(|own| !self.has_passed(own, key));
        !key.is_only_here && (is_unconfirmed || self.is_own_outdated)
    }

    /// Returns a copy of what the other members have confirmed so far.
    pub fn confirmations(&self) -> Confirmations {
        let copy = |writer: &OriginIndex| {
            let last = self.history.last.get(writer.at());
            (*writer, last.cloned().unwrap_or_default())
        };
        let writers = self.witnesses.as_ref();
        Confirmations {
            witnesses: writers.map(|writers| writers.iter().map(copy).collect()),
        }
    }

    fn has_passed(&self, writer: OriginIndex, key: &Expired<'_>) -> bool {
        let last = self.history.last.get(writer.at());
        last.is_some_and(|last| confirms(writer, last, key))
    }
}

/// The confirmations of a [`Sweep`], for a caller that reads from disk and must not hold up the history meanwhile.
#[derive(Debug)]
pub struct Confirmations {
    witnesses: Option<Vec<(OriginIndex, Last)>>,
}

impl Confirmations {
    /// Whether every other member has confirmed this expiry.
    pub fn cover(&self, expired: &Expired<'_>) -> bool {
        let Some(witnesses) = &self.witnesses else {
            return false;
        };
        witnesses
            .iter()
            .all(|(writer, last)| confirms(*writer, last, expired))
    }
}

/// Whether an origin's last record was written after the expiry time, by a writer that had observed the expiry.
fn confirms(writer: OriginIndex, last: &Last, expired: &Expired<'_>) -> bool {
    let context = last.context.as_ref();
    let knew = |dot: &Dot| dot.origin == writer || context.is_some_and(|c| c.covers(*dot));
    last.stamp > expired.end && expired.by.iter().all(knew)
}

impl History {
    /// Whether the last record of `writer` had observed the group of `origin`, but not yet `origin` itself. This never
    /// holds for the source of a one-way duplication, which observes nothing of its target.
    fn knew_only_predecessors(&self, writer: OriginIndex, origin: OriginIndex) -> bool {
        let has_observed = |context: &VersionVector| context.high(origin) > 0;
        writer != origin
            && !self.last_context(writer).is_some_and(has_observed)
            && self.knew_group(writer, origin)
    }

    /// Whether the last record of `writer` had observed any origin in the group of `origin`.
    fn knew_group(&self, writer: OriginIndex, origin: OriginIndex) -> bool {
        let group = self.named(origin).server_id;
        let mut origins = self.origins.iter();
        self.last_context(writer).is_some_and(|context| {
            origins.any(|(index, other)| other.server_id == group && context.high(index) > 0)
        })
    }

    /// Whether an origin has written a settled record that covers all other unclosed origins of its group. Until then,
    /// another instance of the group may have writes that were never replicated.
    pub fn is_settled(&self, writer: OriginIndex) -> bool {
        let last = self.last.get(writer.at());
        let Some(settled) = last.and_then(|last| last.settled.as_ref()) else {
            return false;
        };
        let group = self.named(writer).server_id;
        self.open_origins()
            .filter(|(index, origin, _)| *index != writer && origin.server_id == group)
            .all(|(index, _, _)| settled.high(index) >= self.vv.high(index))
    }

    /// Whether the newest origin of a group has written a record after this time.
    pub fn has_written_after(&self, group: ServerId, time: Stamp) -> bool {
        let last = self
            .newest_origin(group)
            .and_then(|it| self.last.get(it.at()));
        last.is_some_and(|last| last.stamp > time)
    }

    /// Returns the unsettled ones among the local origin and the newest origin of each member.
    pub fn unsettled_origins(&self, own: Option<OriginIndex>, members: &[ServerId]) -> Vec<Origin> {
        let newest = members
            .iter()
            .filter_map(|group| self.newest_origin(*group));
        let writers = newest.chain(own).filter(|writer| !self.is_settled(*writer));
        writers.map(|writer| self.named(writer)).collect()
    }
}
