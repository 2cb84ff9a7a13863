//! Copies of settings that every command reads without a lock.

use super::turn::OutputLimits;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tandem_config::{Config, OutputBufferLimit};
use tandem_execute::Style;

/// Settings that every command reads, as atomics. `CONFIG SET` updates them.
#[derive(Debug, Default)]
pub(super) struct Tuning {
    pub(super) clients_max: AtomicUsize,
    /// Limits for ordinary clients and for clients with subscriptions.
    pub(super) output: [OutputTuning; 2],
    pub(super) request_bytes_max: AtomicUsize,
    pub(super) bulk_bytes_max: AtomicUsize,
    pub(super) style: StyleTuning,
    pub(super) keepalive_s: AtomicU64,
    pub(super) idle_timeout_s: AtomicU64,
    /// Number of timely replicas that are required for writes; 0 disables the check.
    pub(super) replicas_needed: AtomicUsize,
    /// Number of timely replicas at the last check.
    pub(super) replicas_good: AtomicUsize,
    /// Whether reads are rejected because the primary is unreachable.
    pub(super) is_stale: AtomicBool,
    /// Whether clients' writes are rejected because this is a hub.
    pub(super) is_hub: AtomicBool,
}

/// The settings that affect the results of data commands.
#[derive(Debug, Default)]
pub(super) struct StyleTuning {
    trim_step: AtomicUsize,
    trim_step_bytes: AtomicUsize,
    idempotence_seconds: AtomicU64,
    idempotence_count: AtomicU64,
    has_extended_replies: AtomicBool,
}

impl StyleTuning {
    pub(super) fn set(&self, config: &Config) {
        self.trim_step
            .store(config.stream_node_max_entries, Ordering::Relaxed);
        self.trim_step_bytes
            .store(config.stream_node_max_bytes as usize, Ordering::Relaxed);
        self.idempotence_seconds
            .store(config.stream_idmp_duration, Ordering::Relaxed);
        self.idempotence_count
            .store(config.stream_idmp_maxsize, Ordering::Relaxed);
        self.has_extended_replies
            .store(config.extended_replies, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> Style {
        Style {
            trim_step: self.trim_step.load(Ordering::Relaxed),
            trim_step_bytes: self.trim_step_bytes.load(Ordering::Relaxed),
            idempotence_seconds: self.idempotence_seconds.load(Ordering::Relaxed),
            idempotence_count: self.idempotence_count.load(Ordering::Relaxed),
            has_extended_replies: self.has_extended_replies.load(Ordering::Relaxed),
            ..Style::USUAL
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct OutputTuning {
    hard_bytes: AtomicUsize,
    soft_bytes: AtomicUsize,
    soft_ms: AtomicU64,
}

impl OutputTuning {
    pub(super) fn set(&self, limit: OutputBufferLimit, client_max: u64) {
        let hard_bytes = match limit.hard_bytes {
            0 => client_max,
            bytes => bytes.min(client_max),
        };
        self.hard_bytes
            .store(hard_bytes as usize, Ordering::Relaxed);
        self.soft_bytes
            .store(limit.soft_bytes as usize, Ordering::Relaxed);
        self.soft_ms
            .store(limit.soft_duration.as_millis() as u64, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> OutputLimits {
        OutputLimits {
            hard_bytes: self.hard_bytes.load(Ordering::Relaxed),
            soft_bytes: self.soft_bytes.load(Ordering::Relaxed),
            soft_duration: Duration::from_millis(self.soft_ms.load(Ordering::Relaxed)),
        }
    }
}
