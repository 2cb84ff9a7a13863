//! The fields of `INFO persistence` about tables, compaction, reads, throttling, expiry and audits, over all databases.

use super::text::field;
use crate::state::server::Server;

pub(super) fn about(server: &Server, out: &mut String) {
    let instance = &server.instance;
    let databases = || instance.store.opened();
    about_requests(server, out);
    let reports: Vec<_> = databases().map(|it| it.compaction_report()).collect();

    let tables = databases().map(|it| it.cells.tree().disk_bytes());
    field(out, "table_bytes", tables.sum::<u64>());
    let runs = reports.iter().map(|it| it.runs).max();
    field(out, "table_runs", runs.unwrap_or(0));
    let garbage = reports.iter().map(|it| it.garbage_bytes);
    field(out, "garbage_bytes", garbage.sum::<u64>());
    let pending = reports.iter().map(|it| it.pending_bytes);
    field(out, "compaction_pending_bytes", pending.sum::<u64>());
    let written = reports.iter().map(|it| it.written_bytes);
    field(out, "compaction_written_bytes", written.sum::<u64>());
    let step = reports.iter().map(|it| it.longest_step.as_millis()).max();
    field(out, "compaction_step_max_ms", step.unwrap_or(0));

    let reads = instance.store.engine.read_report();
    let method = if reads.is_direct { "direct" } else { "threads" };
    field(out, "disk_read_method", method);
    field(out, "disk_lookups_direct", reads.direct);
    field(out, "disk_lookups_cached", reads.cached);
    field(out, "disk_lookups_threaded", reads.threaded);

    field(
        out,
        "throttled_ms",
        instance.pressure.throttled().as_millis(),
    );
    let now = instance.clock.now();
    let lag = databases().map(|it| it.expiry_lag(now).as_millis()).max();
    field(out, "expiry_lag_ms", lag.unwrap_or(0));
    let waits = server.stats.expiry_waits_ms.lock().clone();
    let masters: Vec<_> = waits.keys().map(ToString::to_string).collect();
    field(out, "expiry_waits_for", masters.join(","));
    field(out, "expiry_wait_ms", waits.values().max().unwrap_or(&0));
    about_audits(server, out);
}

/// Writes the results of the comparisons with all linked receivers.
fn about_audits(server: &Server, out: &mut String) {
    let receivers = server.links().map_or_default(|it| it.status().1);
    let audits = || receivers.iter().filter_map(|it| it.audit.as_ref());
    let equal_at_ms = audits().map(|it| it.equal_at_ms.unwrap_or(0)).min();
    field(out, "audit_equal_time", equal_at_ms.unwrap_or(0) / 1_000);
    let differing = audits().map(|it| it.differing_keys);
    field(out, "audit_differing_keys", differing.sum::<u64>());
}

/// Writes whether a `COMPACT` is unfinished.
pub(super) fn about_requests(server: &Server, out: &mut String) {
    // A request moves from the queue to its tree, so the queue is read first.
    let is_queued = server.upkeep.compact_requests.first().is_some();
    let mut databases = server.instance.store.opened();
    let is_compacting = is_queued || databases.any(|it| it.compaction_report().is_requested);
    field(out, "is_compact", if is_compacting { "Yes" } else { "No" });
}
