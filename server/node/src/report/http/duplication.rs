//! Metrics of duplications. Only the gateway has samples, so that an alert fires once per cluster.

use super::exposition::Page;
use crate::state::server::Server;
use tandem_proto::status::duplication::{DuplicationStatus, Traffic};

/// Name after the prefix, description and value of a metric.
type Metric<S, V> = (&'static str, &'static str, fn(&S) -> V);

#[rustfmt::skip]
const GAUGES: [Metric<DuplicationStatus, f64>; 5] = [
    ("lag_seconds", "Age of the oldest record that the other cluster lacks.", |one| one.lag_ms as f64 / 1000.0),
    ("pending_records", "Records that the other cluster lacks.", |one| one.pending as f64),
    ("confirmed_records", "Records that are durable in the other cluster.", |one| one.confirmed.unwrap_or(0) as f64),
    ("log_bytes", "Size of the log that is kept for the other cluster.", |one| one.log_bytes as f64),
    ("needs_copy", "Whether log that the other cluster needs was purged.", |one| one.needs_copy.into()),
];

#[rustfmt::skip]
const COUNTERS: [Metric<Traffic, u64>; 12] = [
    ("shipped_records", "Records sent.", |all| all.shipped_records),
    ("read_bytes", "Bytes of data sent, before compression.", |all| all.read_bytes),
    ("shipped_bytes", "Bytes of data sent, after compression.", |all| all.shipped_bytes),
    ("received_records", "Records received.", |all| all.received_records),
    ("received_puts", "Records received that write one key or element.", |all| all.puts),
    ("received_multi_puts", "Records received that write several.", |all| all.multi_puts),
    ("received_removes", "Records received that remove one key or element.", |all| all.removes),
    ("received_multi_removes", "Records received that remove several.", |all| all.multi_removes),
    ("lagging_records", "Records sent more than 10 seconds after they were written.", |all| all.lagging_records),
    ("skipped_records", "Records replaced by a copy instead of being sent.", |all| all.skipped_records),
    ("copies", "Full copies begun, in either direction.", |all| all.copies),
    ("failed_sessions", "Sessions that have ended with an error.", |all| all.failures),
];

pub(super) fn write(server: &Server, page: &mut Page<'_>) -> std::fmt::Result {
    let status = server
        .gateway()
        .filter(|one| one.is_active_gateway())
        .and_then(|one| one.status());
    let status = status.unwrap_or_default();
    let all = || status.duplications.iter();
    let labels = |one: &DuplicationStatus| {
        [
            ("remote", one.terms.remote.clone()),
            ("database", one.terms.database.to_string()),
        ]
    };
    let is_connected = |one: &DuplicationStatus| {
        status
            .remotes
            .iter()
            .any(|remote| remote.name == one.terms.remote && remote.is_connected)
    };
    page.gauges(
        "tandem_duplication_connected",
        "Whether the other cluster is connected.",
        all().map(|one| (labels(one), u32::from(is_connected(one)))),
    )?;
    page.gauges(
        "tandem_duplication_transfer_ratio",
        "Estimated share of an incoming full copy that is done.",
        all().filter_map(|one| Some((labels(one), one.transfer?.percent() as f64 / 100.0))),
    )?;
    page.gauges(
        "tandem_duplication_transfer_remaining_seconds",
        "Estimated time left of an incoming full copy; absent if it is unknown.",
        all().filter_map(|one| Some((labels(one), one.transfer?.seconds_left? as f64))),
    )?;
    for (name, help, value) in GAUGES {
        let samples = all().map(|one| (labels(one), value(one)));
        page.gauges(&format!("tandem_duplication_{name}"), help, samples)?;
    }
    for (name, help, value) in COUNTERS {
        let samples = all().map(|one| (labels(one), value(&one.traffic)));
        page.counters(&format!("tandem_duplication_{name}"), help, samples)?;
    }
    Ok(())
}
