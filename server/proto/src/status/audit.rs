//! The results of the background comparison of two copies.

use serde::{Deserialize, Serialize};

/// The audit of one receiver by its source.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditStatus {
    /// Unix milliseconds at the end of the last pass that found no difference.
    pub equal_at_ms: Option<u64>,
    /// Number of keys that differ.
    pub differing_keys: u64,
    /// The first of those keys.
    pub keys: Vec<DifferingKey>,
    /// Number of keys, and parts of large ones, that the last pass left out because they were being written.
    pub skipped_keys: u64,
    /// The reason if the current pass cannot continue.
    pub obstacle: Option<String>,
}

/// A key that differs between two copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DifferingKey {
    /// Number of its database, as in `SELECT`.
    pub database: u32,
    /// The beginning of its name, with escapes for bytes other than printable ASCII.
    pub key: String,
}
