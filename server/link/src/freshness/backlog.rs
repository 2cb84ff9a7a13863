//! Dates the records that another site lacks, for a process that has not seen them being written.

use crate::reservations::Frontier;
use std::sync::Arc;
use tandem_merge::stamp::ms_of;
use tandem_merge::{Dot, Origin, RecordHeader};
use tandem_store::Database;
use tandem_store::log::{Class, LogReader};

/// Largest amount of log that is read. Later records count as being as old as the last that was.
const READ_BYTES_MAX: u64 = 128 << 20;
/// Number of steps into which the time since the oldest record is divided.
const STEPS: u64 = 128;

/// Returns the records of the chosen origins that are beyond `held`, in steps, oldest first. Each step has the age of
/// its first record at `now_ms`, and the position after its last one. Blocks.
pub fn backlog(
    database: &Database,
    held: &Frontier,
    is_chosen: impl Fn(&Origin) -> bool,
    now_ms: u64,
) -> Vec<(u64, Frontier)> {
    let origins = database.commit().history.origins.clone();
    let mut read = held.vector(&origins);
    let mut steps: Vec<(u64, Frontier)> = Vec::new();
    // If the log that the site needs is gone, the oldest record that is left gives a lower bound.
    let oldest = || database.log.start_for(|_| false).max(database.serve_from());
    let start = database.needed_from(&read).unwrap_or_else(oldest);
    let limit = database.log.written().min(start + READ_BYTES_MAX);
    // Damage is reported by the link that meets it.
    let Ok(mut reader) = LogReader::open(Arc::clone(&database.log), start) else {
        return steps;
    };
    while reader.lsn() < limit
        && let Ok(Some(entry)) = reader.next(database.log.written())
    {
        let record = (entry.class == Class::Record).then(|| RecordHeader::decode(entry.payload));
        let Some(Ok((header, _))) = record else {
            continue;
        };
        let (origin, sequence) = (header.origin, header.sequence);
        let name = origins.origin(origin).filter(&is_chosen);
        let Some(name) = name.filter(|_| !read.covers(Dot { origin, sequence })) else {
            continue;
        };
        read.raise(origin, sequence);
        let age_ms = now_ms.saturating_sub(ms_of(header.stamp));
        let step_ms = steps.first().map_or(0, |it| it.0 / STEPS);
        match steps.last_mut().filter(|it| it.0 <= age_ms + step_ms) {
            Some((_, position)) => position.raise(name, sequence),
            None => steps.push((age_ms, Frontier::up_to(name, sequence))),
        }
    }
    if let Some((_, position)) = steps.last_mut() {
        let all = Frontier::of(database);
        for (origin, high) in all
            .rows()
            .filter(|(it, high)| is_chosen(it) && *high > held.high(it))
        {
            position.raise(origin, high);
        }
    }
    steps
}
