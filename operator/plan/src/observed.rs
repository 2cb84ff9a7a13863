//! Observations: processes, answers, claims, services. Plain values with ages, no instants.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tandem_api::{GroupName, InstanceName, ServiceName};
use tandem_proto::status::quorum::Term;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, LinkStatus};
pub use tandem_proto::{Address, Epoch, InstanceId, ServerId};
use tandem_proto::{Code, Refusal};

use crate::claim::Claim;
use crate::obstacle::Obstacle;
use crate::placement::{Placement, Room, ShardGroup};
use crate::request::Request;
use crate::stalls::Allowance;
use crate::step::StepKey;
use crate::timing::BOOT_TIMEOUT_FACTOR;
use crate::timing::Timing;

/// The input of a plan, besides the specification and the time.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Observed {
    /// Instances that run, ran or left data, by name.
    pub instances: BTreeMap<InstanceName, InstanceObservation>,
    /// The current claims.
    pub claims: BTreeMap<GroupName, Claim>,
    /// Current targets of each Service.
    pub services: BTreeMap<ServiceName, Vec<InstanceName>>,
    /// Recent attempts by step.
    pub attempts: BTreeMap<StepKey, Attempt>,
    /// User requests in order of priority.
    pub requests: Vec<Request>,
    /// Identities recorded on existing volumes, whether or not their instances run.
    pub retained: BTreeMap<InstanceName, VolumeIdentity>,
    /// For each replaced volume that may have unmerged writes: its instance, and the milliseconds since it was replaced.
    pub unmerged: Vec<(InstanceName, u64)>,
    /// Milliseconds since a Service for writes last routed to each instance; 0 if one still does. An entry lasts while
    /// nodes may still send clients there. Empty if the runtime switches Services instantly.
    pub since_routed_ms: BTreeMap<InstanceName, u64>,
    /// The same for the Services of the groups alone.
    pub since_slot_routed_ms: BTreeMap<InstanceName, u64>,
    /// Problems with objects other than the instances.
    pub obstacles: Vec<Obstacle>,
    /// The room for moves. A group without an entry is spread already, or the runtime cannot spread it.
    pub room: BTreeMap<GroupName, Room>,
    /// For a shard: the groups of all shards of its cluster, in the same order for each.
    pub shard_groups: Vec<ShardGroup>,
    /// Whether a duplication would fill the resource again if it lost its data.
    pub is_filled_remotely: bool,
}

/// Identity of the data on a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeIdentity {
    /// Server id of the group that wrote it.
    pub server_id: ServerId,
    /// Last epoch of that group that was recorded on the volume.
    pub epoch: Epoch,
}

/// The operator's view of one instance.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct InstanceObservation {
    /// State of its process or container.
    pub process: Process,
    /// Address for clients. The link port is derived from it.
    pub address: Address,
    /// The last answer to a probe, however old.
    pub answer: Option<Answer>,
    /// Milliseconds since the last answer, or since the process started when that is later.
    pub silent_ms: u64,
    /// Number of consecutive failed probes.
    pub missed_probes: u32,
    /// Error of the latest failed probe since the last answer.
    pub probe_error: Option<String>,
    /// Whether its process has answered with the status of a release that this operator cannot manage.
    pub is_too_old: bool,
    /// Whether its log stood still between its last two answers, so that its links may carry only pings.
    pub is_idle: bool,
    /// Effect of recent stalls on its timeouts.
    pub allowance: Allowance,
    /// Age of the oldest write in its log that is not durable yet; 0 if there is none.
    pub unsynced_ms: u64,
    /// Time for which all its answers have shown it [out of space](is_out_of_space); 0 if the last one does not.
    pub full_ms: u64,
    /// Whether the process started before the operator did. If so, a missing answer does not mean that it is still
    /// starting.
    pub predates_operator: bool,
    /// Step that is running, or whose effect is not visible yet.
    pub busy: Option<StepKey>,
    /// State of its pod and node.
    pub placement: Placement,
    /// Current values of the settings that apply live; `None` if they cannot have changed since the process started.
    pub settings: Option<BTreeMap<String, String>>,
}

/// State of a process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Process {
    /// Never started, or stopped on purpose.
    #[default]
    Absent,
    /// The process is running.
    Running {
        /// Milliseconds since it started.
        age_ms: u64,
    },
    /// The process has exited or was killed, so it certainly no longer writes.
    Exited {
        /// Milliseconds since the exit.
        age_ms: u64,
        /// Number of consecutive exits soon after a start.
        quick_exits: u32,
        /// Exit status or signal.
        how: String,
    },
    /// The node does not report.
    Unknown,
}

/// An answer to a probe.
#[derive(Debug, Clone, PartialEq)]
pub struct Answer {
    /// The reported status.
    pub status: InstanceStatus,
    /// Milliseconds since it was received.
    pub age_ms: u64,
}

/// Recent attempts at a step that has failed or had no effect yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// Milliseconds since the latest failure.
    pub age_ms: u64,
    /// Number of consecutive failures.
    pub failures: u32,
    /// The error of the last attempt.
    pub error: String,
}

impl InstanceObservation {
    /// Whether the process has exited or does not exist.
    pub fn is_gone(&self) -> bool {
        matches!(self.process, Process::Absent | Process::Exited { .. })
    }

    /// Whether the runtime reports that the process works. The report can be seconds old.
    pub fn is_ready(&self) -> bool {
        self.running_ms().is_some() && self.placement.ready == Some(true)
    }

    /// Whether this instance is the other end of a link, by its address or by the id of its data directory.
    pub(crate) fn is_at(&self, host: &str, port: u16, instance_id: &InstanceId) -> bool {
        let has_id = |status: &InstanceStatus| status.instance_id == *instance_id;
        (port == self.address.port && host == self.address.host)
            || (!instance_id.is_empty() && self.last_status().is_some_and(has_id))
    }

    /// Returns the milliseconds since the process started, if it is known to run.
    pub fn running_ms(&self) -> Option<u64> {
        match self.process {
            Process::Running { age_ms } => Some(age_ms),
            Process::Absent | Process::Exited { .. } | Process::Unknown => None,
        }
    }

    /// Whether the process may still be starting. A new operator has heard from none, so it goes by their age.
    pub fn is_starting(&self, timing: &Timing) -> bool {
        let boot_ms = timing.restart_hung_ms * BOOT_TIMEOUT_FACTOR;
        let is_old = matches!(self.process, Process::Running { age_ms } if age_ms >= boot_ms);
        let was_ready = self.predates_operator && self.placement.is_failing;
        !(self.has_answered() || was_ready || (self.predates_operator && is_old))
    }

    /// Whether the current process has answered since it started.
    pub fn has_answered(&self) -> bool {
        let Some(answer) = &self.answer else {
            return false;
        };
        match self.process {
            Process::Running { age_ms } => answer.age_ms <= age_ms,
            Process::Unknown => true,
            Process::Absent | Process::Exited { .. } => false,
        }
    }

    /// Returns a timeout with the grace period of this instance added.
    pub fn with_grace(&self, timeout_ms: u64) -> u64 {
        timeout_ms.saturating_add(self.allowance.grace_ms)
    }

    /// Whether a write has waited for its disk longer than the disk timeout and its grace period.
    pub fn has_hung_disk(&self, timing: &Timing) -> bool {
        self.unsynced_ms >= self.with_grace(timing.disk_ms)
    }

    /// Whether its last answer is older than the hang timeout. During its grace period it keeps its role, but
    /// it does not vote and is not promoted.
    pub fn is_late(&self, timing: &Timing) -> bool {
        let answer = self.answer.as_ref();
        answer.is_none_or(|answer| answer.age_ms > timing.hang_ms)
    }

    /// Returns the status, if the current process has answered within the hang timeout and its grace period, and has
    /// not refused a connection since.
    pub fn fresh_status(&self, timing: &Timing) -> Option<&InstanceStatus> {
        if !self.has_answered() || self.allowance.is_refusing {
            return None;
        }
        self.answer
            .as_ref()
            .filter(|answer| answer.age_ms <= self.with_grace(timing.hang_ms))
            .map(|answer| &answer.status)
    }

    /// Returns the last known status, however old.
    pub fn last_status(&self) -> Option<&InstanceStatus> {
        self.answer.as_ref().map(|answer| &answer.status)
    }
}

impl Observed {
    /// Drops the last answer of each successor that has handed over its volume. The next successor has the same name,
    /// and would be taken for the replica that now runs on that volume.
    pub fn forget_former_successors(&mut self) {
        let id = |name: &InstanceName| Some(&self.last_status(name)?.instance_id);
        let is_former =
            |name: &&InstanceName| name.predecessor().is_some_and(|it| id(&it) == id(name));
        let former: Vec<InstanceName> = self.instances.keys().filter(is_former).cloned().collect();
        for name in former {
            self.instances.entry(name).and_modify(|it| it.answer = None);
        }
    }

    /// Returns the status of an instance that has answered recently.
    pub fn fresh_status(&self, name: &InstanceName, timing: &Timing) -> Option<&InstanceStatus> {
        self.instances.get(name)?.fresh_status(timing)
    }

    /// Returns the last known status of an instance, however old.
    pub fn last_status(&self, name: &InstanceName) -> Option<&InstanceStatus> {
        self.instances.get(name)?.last_status()
    }

    /// Returns the statuses of those of `names` that have answered recently.
    pub fn fresh_statuses(
        &self,
        names: &[InstanceName],
        timing: &Timing,
    ) -> impl Iterator<Item = &InstanceStatus> {
        (names.iter()).filter_map(|name| self.fresh_status(name, timing))
    }

    /// Whether an operator that has just started still waits for the first answers.
    pub fn is_incomplete(&self, timing: &Timing) -> bool {
        let mut all = self.instances.values();
        all.any(|seen| {
            seen.predates_operator && seen.answer.is_none() && seen.silent_ms < 2 * timing.hang_ms
        })
    }

    /// Returns the instance with this address.
    pub fn name_at(&self, host: &str, port: u16) -> Option<&InstanceName> {
        self.instances
            .iter()
            .find(|(_, seen)| seen.address.port == port && seen.address.host == host)
            .map(|(name, _)| name)
    }
}

/// Returns the latest term that an instance has promised; the default in Async mode.
pub fn promised(status: &InstanceStatus) -> Term {
    status
        .quorum
        .as_ref()
        .map_or_else(Term::default, |it| it.promised)
}

/// Returns the latest term in which an instance has voted; the default in Async mode.
pub(crate) fn synced(status: &InstanceStatus) -> Term {
    status
        .quorum
        .as_ref()
        .map_or_else(Term::default, |it| it.synced)
}

/// Whether a write would succeed. A master with too few replicas for `durableAcks` still reports `writable`.
pub(crate) fn accepts_writes(status: &InstanceStatus) -> bool {
    let refusal = status.not_writable_reason.as_deref().map(Refusal::parse);
    status.writable && refusal.is_none_or(|it| it.code != Code::NoReplicas)
}

/// Returns what is wrong with the disk of an instance that works otherwise. It is promoted only if no other can be.
pub(crate) fn defect(status: &InstanceStatus) -> Option<&'static str> {
    let damaged = status.damage.as_ref().map(|_| "has a damaged data file");
    damaged.or(status.volume_full.then_some("has a full volume"))
}

/// Whether less than a quarter of an instance's volume is free.
pub(crate) fn is_nearly_full(status: &InstanceStatus) -> bool {
    let volume = status.volume;
    status.volume_full || volume.is_some_and(|it| it.free_bytes < it.total_bytes / 4)
}

/// Whether the volume of an instance is full, or may be too full for the resync that it needs as a replica.
pub fn is_out_of_space(status: &InstanceStatus) -> bool {
    let is_stuck =
        |it: &LinkStatus| it.kind == LinkKind::Replica && it.state != LinkState::Streaming;
    status.volume_full || (is_nearly_full(status) && status.links.iter().any(is_stuck))
}

/// Silence after which a link has missed a ping, and no longer shows where its source runs.
const LINK_HEARD_MS: u64 = 1_500;

/// Returns the link of this kind to `source`. An instance may find a new address before the operator does, so a link
/// that works is also recognised by the id of its source.
pub fn link_to<'a>(
    status: &'a InstanceStatus,
    kind: LinkKind,
    source: &InstanceObservation,
) -> Option<&'a LinkStatus> {
    let mut links = status.links.iter().filter(|link| link.kind == kind);
    links.find(|link| {
        let is_heard = link.last_contact_ms.is_some_and(|ms| ms < LINK_HEARD_MS);
        if link.state.is_up() && is_heard {
            return source.is_at(&link.host, link.port, &link.instance_id);
        }
        link.port == source.address.port && link.host == source.address.host
    })
}
