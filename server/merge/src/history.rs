//! The history of one database: version vector, contexts, closed origins and the base of the log (merge-model.md, rules
//! 3 to 10). Decides whether a record is skipped, applied or refused.
//!
//! A received record takes three steps: [`admit`](History::admit) it, apply its effects with
//! [`context`](History::context), then [`note`](History::note) it.

mod closed;
mod encode;
mod expiry;
mod folded;
mod garbage;
mod join;

pub use expiry::{Confirmations, Expired, Sweep};

use crate::context::Context;
use crate::origin::{Dot, Origin, OriginIndex, Origins};
use crate::record::RecordHeader;
use crate::rules::{Rule, off};
use crate::stamp::Stamp;
use crate::vv::{Row, VersionVector};
use std::collections::{BTreeMap, BTreeSet};
use tandem_proto::ServerId;

/// The latest information from an origin.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Last {
    /// Context of its last record, including its own earlier records; `None` if no record has arrived.
    pub context: Option<VersionVector>,
    /// Stamp of its last record.
    pub stamp: Stamp,
    /// Context of its last settled record (rule 10); `None` once the origin is closed.
    pub settled: Option<VersionVector>,
    /// Whether a settled record of its group has closed it. A closed origin no longer represents its group.
    pub(crate) is_closed: bool,
}

/// The records that one database holds, and the latest information from each origin.
///
/// # Invariants
///
/// - Every index refers to an entry of `origins`.
/// - The local origin's sequences are dense: each record has the sequence after the highest one in `vv` (rule 4). A
///   repeated sequence would give two writes one dot.
/// - A received record is noted only after it was admitted, so it is the next one of its origin.
/// - A merge of states never lowers a row of `vv`.
/// - `changed` lists exactly the origins that are set in `is_changed`, each once.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// All known origins. The other fields refer to them by index.
    pub origins: Origins,
    /// The records that the database holds.
    pub vv: VersionVector,
    /// Latest information by origin index. May be shorter than `origins`.
    pub last: Vec<Last>,
    /// Closed origins, each with the record that closed it.
    pub ends: BTreeMap<Origin, Dot>,
    /// Records that were declared lost.
    pub lost: BTreeSet<Dot>,
    /// The records that were purged from the log. Receivers that lack one need a full resync.
    pub base: VersionVector,
    /// The largest stamp in any record.
    pub seen: Stamp,
    /// Origins whose row has changed since the last local record.
    pub(crate) changed: Vec<OriginIndex>,
    /// Whether an origin is in `changed`, by index.
    pub(crate) is_changed: Vec<bool>,
}

impl PartialEq for History {
    /// Ignores `changed`, which is bookkeeping for the next local record.
    fn eq(&self, other: &Self) -> bool {
        let count = self.last.len().max(other.last.len());
        let none = Last::default();
        let row = |list: &[Last], at: usize| list.get(at).unwrap_or(&none).clone();
        self.origins == other.origins
            && self.vv == other.vv
            && (0..count).all(|at| row(&self.last, at) == row(&other.last, at))
            && self.ends == other.ends
            && self.lost == other.lost
            && self.base == other.base
            && self.seen == other.seen
    }
}

/// Handling of a record that is not rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// The database already holds the record.
    Skip,
    /// The record is the next of its origin, and the database holds everything it depends on.
    Apply,
}

/// Why a link has to stop (rules 4, 5 and 8).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// An earlier record of the same origin is missing.
    #[error("gap in origin {origin:?}: have {have}, got {got}")]
    Gap {
        /// Origin of the record.
        origin: Origin,
        /// Highest sequence here.
        have: u64,
        /// Sequence of the record.
        got: u64,
    },
    /// The record's writer had observed a record that is missing here.
    #[error("context not held: origin {origin:?} up to {needs}, have {have}")]
    ContextNotHeld {
        /// Origin of the missing record.
        origin: Origin,
        /// The sequence that the writer had observed.
        needs: u64,
        /// Highest sequence here.
        have: u64,
    },
    /// Another process has written under the local origin: the volume was cloned.
    #[error(
        "local origin {origin:?} was written elsewhere up to {got}, have {have}: cloned volume"
    )]
    Cloned {
        /// The local origin.
        origin: Origin,
        /// Highest sequence here.
        have: u64,
        /// Sequence seen elsewhere.
        got: u64,
    },
    /// Another instance, which considers itself the group's primary, has closed the local origin.
    #[error(
        "the local origin was closed by another writer of server id {}: this instance was \
         replaced as the primary, or another group has the same id; in that case give one of them \
         another number with `CONFIG SET server-id N`",
        origin.server_id
    )]
    ClosedElsewhere {
        /// The local origin.
        origin: Origin,
    },
    /// An origin index does not match the table of origins.
    #[error("origin {index} is in no table")]
    UnknownOrigin {
        /// The unknown index.
        index: u32,
    },
}

impl History {
    /// Creates an empty history.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the origin at an index, which must be in the table.
    pub fn named(&self, index: OriginIndex) -> Origin {
        self.origins.named(index)
    }

    /// Returns the latest information from an origin for an update.
    pub(crate) fn last_mut(&mut self, origin: OriginIndex) -> &mut Last {
        if self.last.len() <= origin.at() {
            self.last.resize(origin.at() + 1, Last::default());
        }
        &mut self.last[origin.at()]
    }

    /// Returns the context of an origin's last record.
    pub fn last_context(&self, origin: OriginIndex) -> Option<&VersionVector> {
        self.last.get(origin.at())?.context.as_ref()
    }

    /// Whether every other member has observed a record of the local heir, and all that their groups wrote before is
    /// held here (rule 18).
    pub fn is_confirmed(&self, dot: Dot) -> bool {
        let Some(heir) = self.origins.heir() else {
            return false;
        };
        let has_observed = |writer: OriginIndex| {
            let context = self.last_context(writer);
            context.is_some_and(|context| context.covers(dot)) && self.is_settled(writer)
        };
        let has_confirmed = |member: &ServerId| {
            *member == heir.origin.server_id
                || self.newest_origin(*member).is_some_and(has_observed)
        };
        heir.members.iter().all(has_confirmed) && !self.vv.has_holes()
    }

    pub(crate) fn mark_changed(&mut self, origin: OriginIndex) {
        if self.is_changed.len() <= origin.at() {
            self.is_changed.resize(origin.at() + 1, false);
        }
        if !self.is_changed[origin.at()] {
            self.is_changed[origin.at()] = true;
            self.changed.push(origin);
        }
    }

    /// Marks every row as changed, after a state was merged or loaded.
    pub(crate) fn mark_all_changed(&mut self) {
        let all: Vec<OriginIndex> = self.vv.rows().map(|(origin, _)| origin).collect();
        for origin in all {
            self.mark_changed(origin);
        }
    }

    /// Decides whether to skip, apply or refuse a record (rules 4 and 8). On [`Admission::Apply`], the origin's last
    /// context has been advanced by the record's gains. A refusal changes nothing, except that lost records are
    /// skipped.
    pub fn admit(
        &mut self,
        header: &RecordHeader,
        own: Option<OriginIndex>,
    ) -> Result<Admission, Refused> {
        let origin = header.origin;
        let dot = Dot {
            origin,
            sequence: header.sequence,
        };
        if self.vv.covers(dot) && !off(Rule::Idempotence) {
            return Ok(Admission::Skip);
        }
        self.skip_lost();
        let have = self.vv.high(origin);
        let again = off(Rule::Idempotence) && header.sequence <= have;
        if header.sequence != have + 1 && !again && !off(Rule::Dense) {
            return Err(Refused::Gap {
                origin: self.named(origin),
                have,
                got: header.sequence,
            });
        }
        if own == Some(origin) {
            return Err(Refused::Cloned {
                origin: self.named(origin),
                have,
                got: header.sequence,
            });
        }
        self.check_not_closed(own, |origin| header.closes.contains(origin))?;
        if !off(Rule::ContextCheck) {
            for (whose, row) in &header.gains {
                let have = self.vv.high(*whose);
                if *whose != origin && row.high > have {
                    let origin = self.named(*whose);
                    return Err(Refused::ContextNotHeld {
                        origin,
                        needs: row.high,
                        have,
                    });
                }
            }
        }
        let last = self.last_mut(origin);
        let mut context = last.context.take().filter(|_| !header.whole);
        let is_new = context.is_none();
        let vector = context.get_or_insert_default();
        for (whose, row) in &header.gains {
            vector.set_row(*whose, row.clone());
        }
        set_own_row(vector, origin, header.sequence - 1);
        if is_new {
            self.share_rows();
            self.share(vector);
            let is_closed = self.ends.contains_key(&self.named(origin));
            self.last_mut(origin).is_closed = is_closed;
        }
        self.last_mut(origin).context = context;
        Ok(Admission::Apply)
    }

    /// Fails if `is_closed` holds for the local origin. Other members would consider that origin over while this
    /// instance keeps writing under it (rule 10).
    pub fn check_not_closed(
        &self,
        own: Option<OriginIndex>,
        is_closed: impl Fn(&Origin) -> bool,
    ) -> Result<(), Refused> {
        match own.map(|own| self.named(own)) {
            Some(origin) if is_closed(&origin) => Err(Refused::ClosedElsewhere { origin }),
            _ => Ok(()),
        }
    }

    /// Returns the context of an admitted record. If it covers everything that is held here, the result is
    /// [`Context::Everything`], so that removals need not compare dots.
    pub fn context(&self, header: &RecordHeader) -> Context<'_> {
        let (origin, before) = (header.origin, header.sequence);
        let Some(vector) = self.last_context(origin) else {
            return if self.vv.rows().all(|(whose, _)| whose == origin) {
                Context::Everything
            } else {
                Context::Of {
                    vector: &NOTHING,
                    origin,
                    before,
                }
            };
        };
        let all = self.vv.maybe_differing(vector).all(|whose| {
            let (row, seen) = (self.vv.row(whose), vector.row(whose));
            whose == origin
                || (row.high <= seen.high && (seen.holes.is_empty() || seen.holes == row.holes))
        });
        if all && self.vv.high(origin) < before {
            Context::Everything
        } else {
            Context::Of {
                vector,
                origin,
                before,
            }
        }
    }

    /// Returns the context that a record will have when it is admitted; `None` unless it is the
    /// next one of its origin.
    pub fn context_if_next(&self, header: &RecordHeader) -> Option<VersionVector> {
        let before = self.vv.high(header.origin);
        (header.sequence == before + 1).then(|| {
            let last = self.last_context(header.origin).filter(|_| !header.whole);
            let mut context = last.cloned().unwrap_or_default();
            for (whose, row) in &header.gains {
                context.set_row(*whose, row.clone());
            }
            set_own_row(&mut context, header.origin, before);
            context
        })
    }

    /// Adds an admitted record to the history, after its effects were applied.
    ///
    /// # Panics
    ///
    /// If the record is not the next one of its origin, which [`admit`](Self::admit) has checked.
    pub fn note(&mut self, header: &RecordHeader) {
        let origin = header.origin;
        let row = self.vv.row_mut(origin);
        assert!(
            header.sequence == row.high + 1 || off(Rule::Dense) || off(Rule::Idempotence),
            "a noted record must be the next one of its origin"
        );
        row.high = row.high.max(header.sequence);
        self.mark_changed(origin);
        let dot = Dot {
            origin,
            sequence: header.sequence,
        };
        let last = self.last_mut(origin);
        last.stamp = header.stamp;
        if header.settled && !last.is_closed {
            last.settled.clone_from(&last.context);
        }
        self.seen = self.seen.max(header.stamp);
        self.close(&header.closes, dot);
    }

    /// Takes the gains for the next local record: the rows that have changed since the previous one. For the origin's
    /// first record they are all rows, and the flag is true. Takes constant time if nothing has changed.
    ///
    /// The caller must write the record, because the rows are not returned again.
    #[inline]
    pub fn own_gains(&mut self, own: OriginIndex) -> (Vec<(OriginIndex, Row)>, bool) {
        let whole = self.last_context(own).is_none();
        if !whole && self.changed.is_empty() {
            return (Vec::new(), false);
        }
        (self.take_gains(own, whole), whole)
    }

    #[inline(never)]
    fn take_gains(&mut self, own: OriginIndex, whole: bool) -> Vec<(OriginIndex, Row)> {
        if whole {
            self.share_rows();
        }
        let mut context = self.last_mut(own).context.take().unwrap_or_default();
        let mut gains = Vec::new();
        if whole {
            context = self.vv.clone();
            gains.extend(
                self.vv
                    .rows()
                    .filter(|(o, _)| *o != own)
                    .map(|(o, row)| (o, row.clone())),
            );
        } else {
            for origin in self.changed.iter().filter(|origin| **origin != own) {
                let row = self.vv.row(*origin);
                if row != context.row(*origin) {
                    gains.push((*origin, row.clone()));
                }
            }
            gains.sort_by_key(|(origin, _)| *origin);
            for (origin, row) in &gains {
                context.set_row(*origin, row.clone());
            }
        }
        for origin in self.changed.drain(..) {
            self.is_changed[origin.at()] = false;
        }
        debug_assert!(
            !self.is_changed.contains(&true),
            "every origin that is marked as changed must be listed"
        );
        self.last_mut(own).context = Some(context);
        gains
    }

    /// Adds a local record, whose gains came from [`own_gains`](Self::own_gains). This is the hot path of a write: it
    /// does not allocate unless the record is settled or closes origins.
    ///
    /// # Panics
    ///
    /// If `sequence` does not follow the origin's highest one.
    #[inline]
    pub fn note_own(
        &mut self,
        own: OriginIndex,
        sequence: u64,
        stamp: Stamp,
        settled: bool,
        closes: &[Origin],
    ) {
        debug_assert!(
            own.at() < self.origins.len(),
            "the local origin must be in the table"
        );
        let row = self.vv.row_mut(own);
        assert!(
            sequence == row.high + 1,
            "local sequences must have no gaps and no repetitions"
        );
        row.high = sequence;
        self.seen = self.seen.max(stamp);
        let dot = Dot {
            origin: own,
            sequence,
        };
        let last = self.last_mut(own);
        last.stamp = stamp;
        let context = last.context.get_or_insert_default();
        set_own_row(context, own, sequence - 1);
        if settled {
            last.settled = Some(context.clone());
        }
        self.close(closes, dot);
    }
}

static NOTHING: VersionVector = VersionVector::EMPTY;

/// Sets the writer's row in its context. A writer has observed all of its earlier records, so the row has no holes.
#[inline]
fn set_own_row(context: &mut VersionVector, origin: OriginIndex, high: u64) {
    let row = context.row_mut(origin);
    row.high = high;
    if !row.holes.is_empty() {
        row.holes.clear();
    }
}
