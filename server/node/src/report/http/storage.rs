//! Metrics of the databases: their keys, trees and logs.

use super::exposition::{Page, seconds};
use crate::state::server::Server;
use crate::stats::Latencies;
use std::fmt::Result;
use tandem_store::Database;
use tandem_store::log::{BOUNDS_US, GROUPS};

pub(super) fn write(server: &Server, page: &mut Page<'_>) -> Result {
    databases(server, page)?;
    conflicts(server, page)?;
    compaction(server, page)?;
    delays(server, page)?;
    syncs(server, page)
}

type Look = fn(&Database) -> u64;

/// Gauges of each database.
const DATABASE_GAUGES: [(&str, &str, Look); 17] = [
    (
        "tandem_keys",
        "Keys, including expired keys that are not removed yet.",
        |d| d.cells.reported_counts().keys.max(0) as u64,
    ),
    ("tandem_keys_with_expiry", "Keys with a TTL.", |d| {
        d.cells.reported_counts().expires.max(0) as u64
    }),
    (
        "tandem_data_bytes",
        "Size of the data on disk, without the log.",
        |d| d.cells.tree().disk_bytes(),
    ),
    ("tandem_log_bytes", "Size of the log on disk.", |d| {
        d.log.bytes()
    }),
    ("tandem_log_files", "Number of log segments.", |d| {
        d.log.segments().len() as u64
    }),
    (
        "tandem_log_position_file",
        "End of the log: number of the segment.",
        |d| d.commit().position().segment,
    ),
    (
        "tandem_log_position_offset_bytes",
        "End of the log: offset in the segment.",
        |d| d.commit().position().offset,
    ),
    (
        "tandem_log_unsynced_bytes",
        "Bytes of the log that are not synced to disk yet.",
        |d| d.log.written().bytes_since(d.log.durable()),
    ),
    (
        "tandem_log_replay_bytes",
        "Bytes of the log since the last checkpoint, which a restart replays.",
        |d| d.log.written().bytes_since(d.replay_from()),
    ),
    (
        "tandem_log_full",
        "Whether writes are refused because the disk is full.",
        |d| u64::from(d.log.is_full()),
    ),
    (
        "tandem_log_poisoned",
        "Whether an fsync failed. Writes are refused until a restart.",
        |d| u64::from(d.log.is_poisoned()),
    ),
    (
        "tandem_holes",
        "Whether data is missing, for example after damage in the log.",
        |d| u64::from(d.has_holes()),
    ),
    (
        "tandem_damaged",
        "Whether a data file is damaged, so that some reads fail.",
        |d| u64::from(d.damage().is_some()),
    ),
    ("tandem_runs", "Sorted runs of data files.", |d| {
        d.compaction_report().runs
    }),
    (
        "tandem_compaction_stalled",
        "Whether compaction is due but cannot run.",
        |d| u64::from(d.compaction_stall().is_some()),
    ),
    (
        "tandem_checkpoint_running",
        "Whether a checkpoint is being written.",
        |d| u64::from(d.is_checkpointing()),
    ),
    (
        "tandem_resync_running",
        "Whether a full resync is being received.",
        |d| u64::from(d.is_resyncing()),
    ),
];

/// Counters of each database.
const DATABASE_COUNTERS: [(&str, &str, Look); 4] = [
    (
        "tandem_log_written_bytes",
        "Bytes written to the log.",
        |d| d.log.written().0,
    ),
    (
        "tandem_log_durable_bytes",
        "Bytes of the log synced to disk.",
        |d| d.log.durable().0,
    ),
    (
        "tandem_records_held",
        "Records received and written, of all origins.",
        |d| d.commit().history.vv.rows().map(|(_, row)| row.high).sum(),
    ),
    (
        "tandem_conflicts_merged",
        "Received records that were concurrent with any local record, whether or not a write was lost.",
        Database::concurrent,
    ),
];

fn conflicts(server: &Server, page: &mut Page<'_>) -> Result {
    let status = server.instance.store.conflicts().status();
    page.counter(
        "tandem_conflicts_overruled",
        "Acknowledged writes that a merge has overruled.",
        status.total,
    )?;
    page.counter(
        "tandem_conflicts_dropped",
        "Overruled writes for which the journal of conflicts has no entry.",
        status.dropped,
    )
}

fn databases(server: &Server, page: &mut Page<'_>) -> Result {
    let each = |value: Look| {
        let opened = server.instance.store.opened();
        opened.map(move |database| ([("database", database.number.0)], value(database)))
    };
    for (name, help, value) in DATABASE_GAUGES {
        page.gauges(name, help, each(value))?;
    }
    for (name, help, value) in DATABASE_COUNTERS {
        page.counters(name, help, each(value))?;
    }
    Ok(())
}

fn compaction(server: &Server, page: &mut Page<'_>) -> Result {
    let databases = server.instance.store.opened();
    let reports: Vec<_> = databases
        .map(|it| ([("database", it.number.0)], it.compaction_report()))
        .collect();
    page.gauges(
        "tandem_tables",
        "Number of data files.",
        reports.iter().map(|(labels, it)| (*labels, it.tables)),
    )?;
    page.gauges(
        "tandem_garbage_bytes",
        "Estimated bytes of the data files that hold deleted or overwritten values.",
        reports
            .iter()
            .map(|(labels, it)| (*labels, it.garbage_bytes)),
    )?;
    page.gauges(
        "tandem_compaction_pending_bytes",
        "Bytes of the data files that are due for compaction.",
        reports
            .iter()
            .map(|(labels, it)| (*labels, it.pending_bytes)),
    )?;
    page.gauges(
        "tandem_compaction_step_max_seconds",
        "Duration of the longest step of compaction.",
        reports
            .iter()
            .map(|(labels, it)| (*labels, it.longest_step.as_secs_f64())),
    )?;
    page.counters(
        "tandem_compaction_written_bytes",
        "Bytes written by compaction.",
        reports
            .iter()
            .map(|(labels, it)| (*labels, it.written_bytes)),
    )
}

fn delays(server: &Server, page: &mut Page<'_>) -> Result {
    let instance = &server.instance;
    page.counter(
        "tandem_throttled_seconds",
        "Time during which at least one writer was throttled.",
        instance.pressure.throttled().as_secs_f64(),
    )?;
    let now = instance.clock.now();
    let databases = instance.store.opened();
    page.gauges(
        "tandem_expiry_lag_seconds",
        "How far the removal of expired keys is behind.",
        databases.map(|it| {
            (
                [("database", it.number.0)],
                it.expiry_lag(now).as_secs_f64(),
            )
        }),
    )
}

fn syncs(server: &Server, page: &mut Page<'_>) -> Result {
    let mut counts = [0; GROUPS];
    let mut sum_us = 0;
    let store = &server.instance.store;
    for timing in store
        .opened()
        .map(|it| it.log.timing())
        .chain([store.ring.timing()])
    {
        let (one, us) = timing.read();
        for (count, more) in counts.iter_mut().zip(one) {
            *count += more;
        }
        sum_us += us;
    }
    let bounds = BOUNDS_US.iter().map(|us| *us as f64 / 1e6);
    let latencies = Latencies {
        buckets: bounds.chain([f64::INFINITY]).zip(counts).collect(),
        sum: sum_us as f64 / 1e6,
    };
    page.histogram(
        "tandem_fsync_duration_seconds",
        "Duration of an fsync of the log.",
        &latencies,
    )?;
    page.gauge(
        "tandem_fsync_age_seconds",
        "Time for which the oldest fsync in progress has run. Grows if the disk hangs.",
        seconds(server.instance.syncer.age_ms(&server.instance.store)),
    )
}
