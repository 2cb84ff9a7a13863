//! Counters and timings for `INFO`, `COMMANDLOG`, `HOTKEYS`, `LATENCY` and the metrics.

pub mod command_log;
pub mod commands;
mod counters;
mod heaviest;
pub mod hotkeys;
pub mod latency;
pub mod saves;

pub use commands::{CommandSummary, Latencies};
pub use counters::{Family, LOG_LINES_DROPPED, Rate, Stats};
