//! Counters and timings for `INFO`, `SLOWLOG`, `LATENCY` and the metrics.

pub mod commands;
mod counters;
pub mod latency;
pub mod slowlog;

pub use commands::{CommandSummary, Latencies};
pub use counters::{Family, LOG_LINES_DROPPED, Stats};
