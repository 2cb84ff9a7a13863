//! Finds the writes from before a moment in the log after it, and proves that none is lacking.
//!
//! Records of another master or of a failed primary can arrive at any later time. Those of one writer arrive in order,
//! and their times ascend. So a restore has all of them if the archive has the writer's next record, or knows of none.
//! A bisection finds that record, so the log between is not even listed.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;

use anyhow::{Result, ensure};
use futures::TryStreamExt as _;
use tandem_link::backup::{Logged, Position, for_each_record};
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Origin, Stamp};

use super::chunks::{Chunk, Header, Log, Name};
use super::time::time_at;

/// Period whose names are read around the arrival of a writer's next record.
const WINDOW_MS: u64 = 1_200_000;
/// Longest time by which the chunks of two archivers are expected to differ. The window begins that much earlier.
pub(super) const OVERLAP_MS: u64 = 300_000;

/// A gap in the log can hold writes from before the moment.
#[derive(Debug, thiserror::Error)]
#[error(
    "the archived log has a gap before {}, which can hold writes that server id {} made before the moment",
    time_at(*.end_ms),
    .writer.server_id
)]
pub(super) struct Gap {
    end_ms: u64,
    writer: Origin,
}

/// For each database and writer, the sequence up to which a restore has found all records.
pub(super) struct Found(BTreeMap<(u32, Origin), u64>);

impl Found {
    pub(super) fn new(position: &Position) -> Self {
        Self(rows(position).collect())
    }

    /// Counts a record from before the moment.
    pub(super) fn add(&mut self, record: &Logged<'_>) {
        let high = self.0.entry((record.database, record.writer)).or_default();
        *high += u64::from(record.header.sequence == *high + 1);
    }
}

/// The log after a moment. Records after a swap of databases are not restored.
pub(super) struct Later<'l> {
    log: &'l Log<'l>,
    /// The chunk that completes the moment.
    moment: Chunk,
    until: Stamp,
    /// The last chunk before any swap.
    end: Chunk,
    /// The time of the swap, and the end of the log.
    swap: Option<(u64, Position)>,
}

impl<'l> Later<'l> {
    pub(super) async fn new(log: &'l Log<'l>, moment: Chunk, until: Stamp) -> Result<Self> {
        let is_swapped = |header: &Header| header.to.numbering != moment.header.to.numbering;
        let (mut end, mut swap) = (log.last_intact(u64::MAX).await?, None);
        if let Some(last) = end.take_if(|last| is_swapped(&last.header)) {
            let swap_ms = log
                .search(moment.name.read_ms, &last, is_swapped)
                .await?
                .name
                .read_ms;
            (end, swap) = (
                log.last_intact(swap_ms).await?,
                Some((swap_ms, last.header.to)),
            );
        }
        Ok(Self {
            log,
            end: end.unwrap_or_else(|| moment.clone()),
            moment,
            until,
            swap,
        })
    }

    /// Returns the later chunks with records from before the moment.
    pub(super) async fn chunks(&self) -> Result<Vec<Name>> {
        let (mut late, mut done) = (Vec::new(), BTreeSet::new());
        let (mut from_ms, mut reached) = (self.moment.name.read_ms, self.moment.header.to.clone());
        loop {
            let (end_ms, count) = (from_ms + WINDOW_MS, late.len());
            let mut names = pin!(self.log.names(from_ms));
            while let Some(name) = names.try_next().await?.filter(|name| name.read_ms < end_ms) {
                if name > self.moment.name
                    && name <= self.end.name
                    && stamp_of_ms(name.oldest_ms) < self.until
                {
                    late.push(name);
                }
            }
            if self.end.name.read_ms < end_ms {
                return Ok(late);
            }
            if let Some(name) = late[count..].last() {
                reached.join(&self.log.get(name.clone()).await?.0.header.to);
            }
            // A writer that has gone on after the last late chunk has passed the moment.
            if let Some(last) = self.log.last_intact(end_ms).await? {
                done.extend(ahead(&last.header.to, &reached));
                reached.join(&last.header.to);
            }
            let is_awaited = |key: (u32, Origin)| {
                !done.contains(&key) && can_be_late(key.1, &self.moment.header)
            };
            let has_next = |header: &Header| ahead(&header.to, &reached).any(is_awaited);
            if !has_next(&self.end.header) {
                return Ok(late);
            }
            let next = self.log.search(end_ms, &self.end, has_next).await?;
            from_ms = end_ms.max(next.name.read_ms.saturating_sub(OVERLAP_MS));
        }
    }

    /// Fails with [`Gap`] if a gap from `start_ms` on can hold writes from before the moment.
    pub(super) async fn check(
        &self,
        start_ms: u64,
        found: &Found,
        is_selected: impl Fn(u32) -> bool,
    ) -> Result<()> {
        let (moment, end) = (&self.moment.header, &self.end.header.to);
        for ((database, writer), high) in rows(end) {
            let found = found.0.get(&(database, writer)).copied().unwrap_or(0);
            if found < high
                && is_selected(database)
                && can_be_late(writer, moment)
                && !self.has_joined_later(writer)
            {
                let has_next = |at: &Position| at.frontier(database).high(&writer) > found;
                let next = self
                    .log
                    .search(start_ms, &self.end, |header| has_next(&header.to))
                    .await?;
                let mut is_later = false;
                for_each_record(&self.log.get(next.name.clone()).await?.1, |record| {
                    let is_next = (record.database, record.writer, record.header.sequence)
                        == (database, writer, found + 1);
                    is_later |= is_next && record.time() >= self.until;
                    Ok(())
                })?;
                ensure!(
                    is_later,
                    Gap {
                        end_ms: next.name.read_ms,
                        writer
                    }
                );
            }
        }
        if let Some((swap_ms, after)) = &self.swap {
            for ((_, writer), _) in rows(after) {
                let has_more = count(after, writer) > count(end, writer);
                ensure!(
                    !has_more || !can_be_late(writer, moment),
                    Gap {
                        end_ms: *swap_ms,
                        writer
                    }
                );
            }
        }
        Ok(())
    }

    /// Whether a writer belongs to a shard that got its partitions only after the moment.
    fn has_joined_later(&self, writer: Origin) -> bool {
        let moment = &self.moment.header;
        let masters = moment.masters.as_ref();
        masters.is_some_and(|it| it.excludes(writer.server_id, self.until))
            && count(&moment.to, writer) == 0
    }
}

/// Iterates over the databases and writers of which `position` has more records than `other`.
fn ahead(position: &Position, other: &Position) -> impl Iterator<Item = (u32, Origin)> {
    let is_ahead = |((database, writer), high): &((u32, Origin), u64)| {
        *high > other.frontier(*database).high(writer)
    };
    rows(position).filter(is_ahead).map(|(key, _)| key)
}

/// Whether a writer is neither a server that was archived at the moment, nor one of its successors.
fn can_be_late(writer: Origin, moment: &Header) -> bool {
    // Each stay of a partition changes the lower half of a shard's incarnation.
    let shards = moment.shard_writers.iter().map(|it| (it, 32));
    let mut archived = moment.writer.iter().map(|it| (it, 0)).chain(shards);
    archived.all(|(&(server_id, epoch, incarnation), ignored)| {
        let is_successor = writer.epoch >= epoch && count(&moment.to, writer) == 0;
        let is_same = (writer.incarnation ^ incarnation) >> ignored == 0;
        writer.server_id != server_id || !(is_same || is_successor)
    })
}

fn rows(position: &Position) -> impl Iterator<Item = ((u32, Origin), u64)> {
    position.databases.iter().flat_map(|(database, frontier)| {
        let rows = frontier.rows();
        rows.map(|(writer, high)| ((*database, writer), high))
    })
}

/// Returns the number of a writer's records in all databases.
fn count(position: &Position, writer: Origin) -> u64 {
    let frontiers = position.databases.values();
    frontiers.map(|frontier| frontier.high(&writer)).sum()
}
