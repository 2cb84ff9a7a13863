//! Write safety, failure detection and failover timing.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Write safety.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Sync {
    /// When a write is acknowledged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<SyncMode>,
    /// Minimum number of in-sync replicas. A primary with fewer refuses writes with NOREPLICAS. 0 disables
    /// the check. A write does not wait for these replicas, so acknowledged writes can still be lost; `mode: Quorum`
    /// prevents that.
    #[serde(default)]
    #[schemars(range(min = 0, max = 5))]
    pub durable_acks: u8,
}

/// When a write is acknowledged. `Async`: once the primary has it, so a failover can lose it. `Quorum`: once a majority
/// of its group has it. `Quorum` needs at least one replica; with exactly one, writes stop while either instance is
/// down. Defaults to `Quorum` for a `SingleMaster` with at least two replicas, otherwise to `Async`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum SyncMode {
    /// Once the primary has it.
    Async,
    /// Once a majority of the group has it.
    Quorum,
}

/// Failure detection and failover timing. All values are in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Failover {
    /// Interval between two probes of an instance.
    #[schemars(range(min = 20, max = 60_000))]
    pub probe_interval_ms: u64,
    /// Time without an answer after which the operator considers an instance failed.
    #[schemars(range(min = 100, max = 600_000))]
    pub hang_timeout_ms: u64,
    /// Time without traffic on a replication link after which its receiver considers the source failed.
    #[schemars(range(min = 100, max = 600_000))]
    pub link_timeout_ms: u64,
    /// Time that a write can wait for fsync before the disk is considered failed.
    #[schemars(range(min = 1000, max = 3_600_000))]
    pub disk_timeout_ms: u64,
    /// Minimum time between two failovers of a group that were caused by timeouts.
    #[schemars(range(min = 0, max = 3_600_000))]
    pub failover_cooldown_ms: u64,
    /// Time that a promoted replica may spend fetching missing writes from other instances before it
    /// accepts clients.
    #[schemars(range(min = 0, max = 600_000))]
    pub collect_ms: u64,
    /// Time that a group without a primary waits for instances that are still starting.
    #[schemars(range(min = 0, max = 3_600_000))]
    pub startup_grace_ms: u64,
    /// Time without an answer after which a running process is killed and restarted.
    #[schemars(range(min = 1000, max = 86_400_000))]
    pub restart_hung_ms: u64,
    /// Time that a promotion may take before the operator promotes another instance. Doubles with every
    /// failed attempt. Defaults to `collectMs` + `startupGraceMs` + 2 * `hangTimeoutMs`, at least 2000.
    #[schemars(range(min = 1000, max = 3_600_000))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promotion_timeout_ms: Option<u64>,
    /// Time that a resource must be stable before the operator separates instances that would fail together: two
    /// primaries by a switchover, and too many instances of a group by moving one to a free node. 0 disables it.
    #[schemars(range(min = 0, max = 86_400_000))]
    pub spread_delay_ms: u64,
    /// Time that a node can be away, or a replica full, before the instance gets a new volume. It also limits the wait of
    /// a scale-down for a stuck replica. A local volume on a node that is deleted or out of service is replaced at
    /// once. 0 disables all of these.
    #[schemars(range(min = 0, max = 604_800_000))]
    pub replace_lost_after_ms: u64,
}

impl Default for Failover {
    fn default() -> Self {
        Self {
            probe_interval_ms: 250,
            hang_timeout_ms: 600,
            link_timeout_ms: 600,
            disk_timeout_ms: 10_000,
            failover_cooldown_ms: 3000,
            collect_ms: 1000,
            startup_grace_ms: 3000,
            restart_hung_ms: 15_000,
            promotion_timeout_ms: None,
            spread_delay_ms: 10_000,
            replace_lost_after_ms: 600_000,
        }
    }
}
