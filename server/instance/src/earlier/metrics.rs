//! The names that metrics had in earlier releases.

/// Metrics that were renamed, and their deprecated names. Both names are served.
const RENAMED: [(&str, &str); 5] = [
    ("tandem_duplicate_records", "tandem_records_received_twice"),
    (
        "tandem_link_last_message_age_seconds",
        "tandem_link_silence_seconds",
    ),
    ("tandem_partial_resyncs_refused", "tandem_lost_places"),
    ("tandem_replicas_in_sync", "tandem_replicas_in_time"),
    ("tandem_writes_throttled", "tandem_memory_stalled"),
];

/// Returns the deprecated name of a metric, if it has one.
pub fn deprecated_name(name: &str) -> Option<&'static str> {
    let (_, deprecated) = RENAMED.into_iter().find(|(current, _)| *current == name)?;
    Some(deprecated)
}
