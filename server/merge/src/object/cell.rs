//! A cell: its live writes, and what origins added to it.

pub(crate) mod encode;

use super::counter::{Entry, Parts, Share};
use super::written::Written;
use crate::context::Context;
use crate::effect::{Kind, Watermark};
use crate::hyperloglog;
use crate::origin::{Dot, OriginIndex, Origins};
use crate::stamp::{NEVER, Stamp};
use smallvec::{SmallVec, smallvec};
use std::borrow::Cow;

/// One live write of a cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sibling<'a> {
    pub(crate) dot: Dot,
    pub(crate) stamp: Stamp,
    pub(crate) value: &'a [u8],
}

/// Live writes and contributions. Values stay where they are stored.
#[derive(Debug, Clone, Default)]
pub(crate) struct Cell<'a> {
    pub(crate) dots: SmallVec<[Sibling<'a>; 1]>,
    pub(crate) counts: SmallVec<[(OriginIndex, Entry); 1]>,
}

impl<'a> Cell<'a> {
    /// A cell with a single write.
    pub(crate) fn plain(dot: Dot, stamp: Stamp, value: &'a [u8]) -> Self {
        Self {
            dots: smallvec![Sibling { dot, stamp, value }],
            counts: SmallVec::new(),
        }
    }

    /// The write, when there is nothing else.
    pub(crate) fn as_plain(&self) -> Option<Written> {
        match &self.dots[..] {
            [one] if self.counts.is_empty() => Some((one.dot, one.stamp)),
            _ => None,
        }
    }

    /// Nothing is in it: it may be forgotten.
    pub(crate) fn is_void(&self) -> bool {
        self.dots.is_empty() && self.counts.is_empty()
    }

    /// Takes away what the context covers and is stamped up to `upto`. What has to be remembered of
    /// contributions has a watermark already.
    pub(crate) fn remove(&mut self, context: Context<'_>, upto: Stamp) {
        self.dots
            .retain(|one| !context.covers(one.dot) || one.stamp > upto);
        self.counts
            .retain(|(origin, entry)| !entry.is_observed(*origin, context) || entry.stamp > upto);
    }

    /// Takes away what the context covers and adds a write; repeating it changes nothing.
    pub(crate) fn put(&mut self, context: Context<'_>, (dot, stamp): Written, value: &'a [u8]) {
        self.remove(context, NEVER);
        self.dots.retain(|one| one.dot != dot);
        self.dots.push(Sibling { dot, stamp, value });
    }

    /// Joins a contribution.
    pub(crate) fn add(&mut self, origin: OriginIndex, entry: Entry) {
        match self.counts.iter_mut().find(|(whose, _)| *whose == origin) {
            Some((_, old)) => *old = old.join(&entry),
            None => self.counts.push((origin, entry)),
        }
    }

    /// Takes the observed part of a contribution; `is_complete`: of a life that goes on from nothing,
    /// so that one which is taken whole need not be remembered.
    pub(crate) fn apply_watermark(
        &mut self,
        (origin, is_complete): (OriginIndex, bool),
        watermark: &Watermark,
        remover: Dot,
    ) {
        let Some(at) = self.counts.iter().position(|(whose, _)| *whose == origin) else {
            return;
        };
        let entry = &mut self.counts[at].1;
        entry.remove(watermark.start, watermark.sequence, watermark.sum, remover);
        if is_complete && !entry.is_alive() {
            self.counts.remove(at);
        }
    }

    /// Whether a contribution that was removed in full is remembered.
    pub(crate) fn has_dead(&self) -> bool {
        self.counts.iter().any(|(_, entry)| !entry.is_alive())
    }

    /// Rule 9 left out: drops the contribution when covered, else subtracts what was observed.
    pub(crate) fn apply_watermark_naively(
        &mut self,
        origin: OriginIndex,
        watermark: &Watermark,
        context: Context<'_>,
    ) {
        self.counts.retain(|(whose, entry)| {
            *whose != origin
                || !context.covers(Dot {
                    origin: *whose,
                    sequence: entry.sequence,
                })
        });
        if let Some((_, entry)) = self.counts.iter_mut().find(|(whose, _)| *whose == origin) {
            let negated = match watermark.sum {
                crate::Number::Int(sum) => crate::Number::Int(-sum),
                crate::Number::Float(sum) => crate::Number::Float(-sum),
            };
            entry.sum = entry.sum.checked_add(negated).unwrap_or(entry.sum);
        }
    }

    /// The largest stamp in it.
    pub(crate) fn newest(&self) -> Stamp {
        let dots = self.dots.iter().map(|one| one.stamp);
        let entries = self.counts.iter().map(|(_, entry)| entry.stamp);
        dots.chain(entries).max().unwrap_or(0)
    }

    /// Contributions that a reader counts.
    pub(crate) fn live_entries(&self, hide: Stamp) -> impl Iterator<Item = (OriginIndex, Entry)> {
        let live = move |(_, entry): &&(OriginIndex, Entry)| entry.is_alive() && entry.stamp > hide;
        self.counts.iter().filter(live).copied()
    }

    /// Whether a reader who sees only what is stamped after `hide` sees anything.
    pub(crate) fn is_visible(&self, hide: Stamp) -> bool {
        self.dots.iter().any(|one| one.stamp > hide) || self.live_entries(hide).next().is_some()
    }

    /// The value of the write that wins a read (rule 1). HyperLogLogs are joined instead.
    pub(crate) fn winner(&self, hide: Stamp, origins: &Origins) -> Option<Cow<'a, [u8]>> {
        let mut seen = self.dots.iter().filter(|one| one.stamp > hide);
        let mut best = seen.next()?;
        let mut is_alone = true;
        for other in seen {
            is_alone = false;
            if rank(other.dot, other.stamp, origins) > rank(best.dot, best.stamp, origins) {
                best = other;
            }
        }
        if is_alone {
            return Some(best.value.into());
        }
        let all = self.dots.iter().filter(|one| one.stamp > hide);
        Some(hyperloglog::joined(best.value, all.map(|one| one.value)))
    }

    /// Returns the parts of the cell that are stamped after `hide`.
    pub(crate) fn parts(&self, hide: Stamp, origins: &Origins) -> Parts<'a> {
        let entries = self.live_entries(hide);
        Parts {
            value: self.winner(hide, origins),
            shares: entries
                .map(|(origin, entry)| Share::of(origin, &entry, origins))
                .collect(),
        }
    }

    /// Returns the visible value of the cell.
    pub(crate) fn read(&self, kind: Kind, hide: Stamp, origins: &Origins) -> Option<Cow<'a, [u8]>> {
        self.parts(hide, origins).shown(kind)
    }
}

/// Order of concurrent writes: stamp, server id, incarnation.
pub(crate) type Rank = (Stamp, u32, u64);

pub(crate) fn rank(dot: Dot, stamp: Stamp, origins: &Origins) -> Rank {
    let origin = origins.named(dot.origin);
    (stamp, origin.server_id, origin.incarnation)
}
