//! Proves that the log after a moment lacks no write from before it.
//!
//! Records of another master or of a failed primary can arrive at any later time. Those of one writer arrive in order,
//! and their times ascend. So a restore has all of them if the archive has the writer's next record, or knows of none.
//! A binary search finds that record, so the cost does not grow with the length of the log.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use tandem_link::backup::{Logged, Position};
use tandem_merge::Origin;

use super::archive::Archive;
use super::chunks::{self, Header, Name};
use super::time::time_at;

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

    /// Fails if a gap in `names` can hold writes from before the moment. `moment` is the chunk that completes it.
    pub(super) async fn check(
        &self,
        archive: &Archive,
        names: &[Name],
        moment: &Header,
        is_selected: impl Fn(u32) -> bool,
    ) -> Result<()> {
        let is_swapped = |header: &Header| header.to.numbering != moment.to.numbering;
        let (names, swapped) = names.split_at(first(archive, names, is_swapped).await?);
        let Some(last) = names.last() else {
            return Ok(());
        };
        let end = chunks::get(archive, last).await?.0;
        for ((database, writer), high) in rows(&end.to) {
            let found = self.0.get(&(database, writer)).copied().unwrap_or(0);
            if found < high && is_selected(database) && can_be_late(writer, moment) {
                let has_next = |at: &Position| at.frontier(database).high(&writer) > found;
                let at = first(archive, names, |header| has_next(&header.to)).await?;
                let next = chunks::get(archive, names.get(at).unwrap_or(last)).await?.0;
                ensure!(!has_next(&next.from), gap(next.read_ms, writer));
            }
        }
        // Records after a swap are not restored.
        if let Some(last) = swapped.last() {
            let after = chunks::get(archive, last).await?.0.to;
            for ((_, writer), _) in rows(&after) {
                let has_more = count(&after, writer) > count(&end.to, writer);
                ensure!(
                    !has_more || !can_be_late(writer, moment),
                    gap(swapped[0].read_ms, writer)
                );
            }
        }
        Ok(())
    }
}

/// Whether a writer is neither the server that was archived at the moment, nor one of its successors.
fn can_be_late(writer: Origin, moment: &Header) -> bool {
    moment.writer.is_none_or(|(server_id, epoch, incarnation)| {
        let is_successor = writer.epoch >= epoch && count(&moment.to, writer) == 0;
        writer.server_id != server_id || !(writer.incarnation == incarnation || is_successor)
    })
}

fn gap(end_ms: u64, writer: Origin) -> String {
    format!(
        "the archived log has a gap before {}, which can hold writes that server id {} made before the moment",
        time_at(end_ms),
        writer.server_id
    )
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

/// Returns the index of the chunk from which a condition holds.
async fn first(
    archive: &Archive,
    names: &[Name],
    holds: impl Fn(&Header) -> bool,
) -> Result<usize> {
    let (mut low, mut high) = (0, names.len());
    while low < high {
        let middle = low.midpoint(high);
        if holds(&chunks::get(archive, &names[middle]).await?.0) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    Ok(low)
}
