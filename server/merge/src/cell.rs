//! A cell: its live writes, and the contributions of origins that have incremented it.

pub(crate) mod counter;
pub(crate) mod encode;
pub(crate) mod written;

use crate::context::Context;
use crate::document::Content;
use crate::effect::{Kind, Number, Watermark};
use crate::hidden::{EVERYTHING, Hidden};
use crate::hyperloglog;
use crate::origin::{Dot, OriginIndex, Origins};
use crate::stamp::Stamp;
use counter::{Entry, Parts, Share};
use smallvec::SmallVec;
use std::borrow::Cow;
use tandem_proto::ServerId;
use written::Written;

/// One live write of a cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sibling<'a> {
    pub(crate) dot: Dot,
    pub(crate) stamp: Stamp,
    pub(crate) value: &'a [u8],
}

/// The live writes and contributions of one element. Values are borrowed from their storage.
#[derive(Debug, Clone, Default)]
pub(crate) struct Cell<'a> {
    pub(crate) dots: SmallVec<Sibling<'a>, 1>,
    pub(crate) counts: SmallVec<(OriginIndex, Entry), 1>,
}

impl<'a> Cell<'a> {
    /// Creates a cell with a single write.
    pub(crate) fn plain(dot: Dot, stamp: Stamp, value: &'a [u8]) -> Self {
        Self {
            dots: SmallVec::from([Sibling { dot, stamp, value }]),
            counts: SmallVec::new(),
        }
    }

    /// Returns the write if the cell has exactly one, and no contributions.
    pub(crate) fn as_plain(&self) -> Option<Written> {
        match &self.dots[..] {
            [one] if self.counts.is_empty() => Some((one.dot, one.stamp)),
            _ => None,
        }
    }

    /// Whether the cell is empty and can be dropped.
    pub(crate) fn is_void(&self) -> bool {
        self.dots.is_empty() && self.counts.is_empty()
    }

    /// Removes the part of `which` that the context covers. Watermarks must be applied first, so that the contributions
    /// which have to be remembered are already dead.
    pub(crate) fn remove(&mut self, context: Context<'_>, which: &Hidden) {
        self.dots
            .retain(|one| !context.covers(one.dot) || which.shows(one.dot.origin, one.stamp));
        self.counts.retain(|(origin, entry)| {
            !entry.is_observed(*origin, context) || which.shows(*origin, entry.stamp)
        });
    }

    /// Removes the content that the context covers, and adds a write. Idempotent.
    pub(crate) fn put(&mut self, context: Context<'_>, (dot, stamp): Written, value: &'a [u8]) {
        self.remove(context, &EVERYTHING);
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

    /// Removes the observed part of a contribution. If its origin `is_complete`, the contribution cannot grow
    /// concurrently, so it is dropped once it is dead. A [fold](Watermark::is_fold) replaces the sum instead.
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
        let Watermark {
            start,
            sequence,
            sum,
            ..
        } = *watermark;
        if watermark.is_fold() {
            *entry = entry.join(&Entry::new(start, sequence, sum, entry.stamp));
        } else {
            entry.remove(start, sequence, sum, remover);
        }
        if is_complete && !entry.is_alive() {
            self.counts.remove(at);
        }
    }

    /// Whether the cell remembers a contribution that was removed entirely.
    pub(crate) fn has_dead(&self) -> bool {
        self.counts.iter().any(|(_, entry)| !entry.is_alive())
    }

    /// Whether all contributions are integers.
    pub(crate) fn has_integer_sums(&self) -> bool {
        let mut entries = self.counts.iter();
        entries.all(|(_, it)| matches!((it.sum, it.removed_sum), (Number::Int(_), Number::Int(_))))
    }

    /// Variant for tests that disable rule 9: drops a covered contribution, or else subtracts the observed sum.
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
                Number::Int(sum) => Number::Int(-sum),
                Number::Float(sum) => Number::Float(-sum),
            };
            entry.sum = entry.sum.checked_add(negated).unwrap_or(entry.sum);
        }
    }

    /// Returns the largest stamp.
    pub(crate) fn newest(&self) -> Stamp {
        let dots = self.dots.iter().map(|one| one.stamp);
        let entries = self.counts.iter().map(|(_, entry)| entry.stamp);
        dots.chain(entries).max().unwrap_or(0)
    }

    /// Iterates over the visible writes.
    pub(crate) fn visible(&self, hide: &Hidden) -> impl Iterator<Item = &Sibling<'a>> + Clone {
        let all = self.dots.iter();
        all.filter(|one| hide.shows(one.dot.origin, one.stamp))
    }

    /// Iterates over the visible contributions that are live.
    pub(crate) fn live_entries(&self, hide: &Hidden) -> impl Iterator<Item = (OriginIndex, Entry)> {
        let live = |(origin, entry): &&(OriginIndex, Entry)| {
            entry.is_alive() && hide.shows(*origin, entry.stamp)
        };
        self.counts.iter().filter(live).copied()
    }

    /// Whether the cell has any visible content.
    pub(crate) fn is_visible(&self, hide: &Hidden) -> bool {
        self.visible(hide).next().is_some() || self.live_entries(hide).next().is_some()
    }

    /// Returns the value of the winning write (rule 1), or the union of concurrent HyperLogLogs.
    pub(crate) fn winner(&self, hide: &Hidden, origins: &Origins) -> Option<Cow<'a, [u8]>> {
        let mut seen = self.visible(hide);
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
        let all = self.visible(hide);
        Some(hyperloglog::joined(best.value, all.map(|one| one.value)))
    }

    /// Returns the parts of the cell that are visible.
    pub(crate) fn parts(&self, hide: &Hidden, origins: &Origins) -> Parts<'a> {
        let entries = self.live_entries(hide);
        Parts {
            value: self.winner(hide, origins),
            shares: entries
                .map(|(origin, entry)| Share::of(origin, &entry, origins))
                .collect(),
        }
    }

    /// Returns the visible value of the cell.
    pub(crate) fn read(
        &self,
        kind: Kind,
        hide: &Hidden,
        origins: &Origins,
    ) -> Option<Cow<'a, [u8]>> {
        if kind == Kind::Bloom && self.dots.len() > 1 {
            return self.union(hide).map(Cow::Owned);
        }
        if kind == Kind::Json && self.dots.len() > 1 {
            let contenders = self.clone().contenders(kind, hide);
            return contenders.parts(hide, origins).shown(kind);
        }
        self.parts(hide, origins).shown(kind)
    }

    /// Leaves out the writes to a document that lose whatever their stamps are (rule 22).
    #[inline]
    pub(crate) fn contenders(mut self, kind: Kind, hide: &Hidden) -> Self {
        if kind == Kind::Json && self.dots.len() > 1 {
            let form = |one: &Sibling<'_>| Content::decode(one.value).form;
            let seen = self.visible(hide);
            let forms: Vec<_> = seen.map(form).collect();
            self.dots
                .retain(|one| !forms.iter().any(|other| form(one).yields_to(*other)));
        }
        self
    }

    /// Returns the bits that any write has set (rule 23).
    fn union(&self, hide: &Hidden) -> Option<Vec<u8>> {
        let seen = self.visible(hide);
        seen.fold(None, |all, one| {
            let mut all: Vec<u8> = all.unwrap_or_default();
            all.resize(all.len().max(one.value.len()), 0);
            for (byte, other) in all.iter_mut().zip(one.value) {
                *byte |= other;
            }
            Some(all)
        })
    }
}

/// Order of concurrent writes: stamp, server id, incarnation.
pub(crate) type Rank = (Stamp, ServerId, u64);

pub(crate) fn rank(dot: Dot, stamp: Stamp, origins: &Origins) -> Rank {
    let origin = origins.named(dot.origin);
    (stamp, origin.server_id, origin.incarnation)
}
