//! The event catalogue: all changes of roles, placement and processes, and their results.
//!
//! Events belong to actions; a plan without actions has none.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Type of a Kubernetes Event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Severity {
    /// An intended change.
    Normal,
    /// A failure, or a problem that may need attention.
    Warning,
}

/// Catalogue of event reasons. The names are stable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// A group gets its first primary.
    FirstPrimary,
    /// A primary was lost and another instance takes over.
    FailoverStarted,
    /// A promotion timed out, and the claim moves to another instance.
    ClaimPassedOn,
    /// A restarted primary takes its role again.
    PrimaryResumes,
    /// `-rw` routes to another master.
    WriterSwitched,
    /// `-rw` has no target.
    WriterLost,
    /// The Service of a group routes to another instance.
    SlotSwitched,
    /// The Service of a group has no target.
    SlotLost,
    /// A former primary is demoted to a replica.
    OldWriterFenced,
    /// A replica is pointed at its primary.
    ReplicaRepointed,
    /// A master is connected to its peers.
    PeerFormed,
    /// A member has left the data set.
    MemberRemoved,
    /// A full resync starts, on request or because the source has purged the log that a link needs.
    ResyncRequested,
    /// An instance gets or loses a vote in quorum mode.
    VotersChanged,
    /// A scale-down changes the default mode from Quorum to Async.
    QuorumModeEnded,
    /// A process is started.
    InstanceStarted,
    /// A hung process is killed and started again.
    InstanceRestarted,
    /// The operator reaches no instance, although the runtime reports that some work.
    InstancesUnreachable,
    /// An instance is stopped, for a scale-down or for maintenance.
    InstanceStopped,
    /// A healthy primary hands its role over to a replica.
    SwitchoverStarted,
    /// An outdated instance is replaced.
    InstanceReplaced,
    /// An instance leaves a node that is lost, or that has too many instances of its group.
    InstanceRelocated,
    /// Requests and limits are changed while an instance runs.
    InstanceResized,
    /// Configuration is changed while an instance runs.
    SettingsApplied,
    /// A user's request cannot be carried out.
    RequestRefused,
    /// A user's request was started, or was already satisfied.
    RequestDone,
    /// Clients are served again after a failover.
    FailoverServed,
    /// All instances are in sync again after a failover.
    FailoverRestored,
    /// The password changed and is being applied to the instances.
    PasswordChanging,
    /// All instances use the new password.
    PasswordChanged,
    /// A restriction of clients in the specification has no effect.
    ClientsUnrestricted,
    /// The policies of the namespace decide which clients can connect.
    ClientsRestricted,
    /// A volume could not be expanded.
    VolumeNotExpanded,
    /// The last writes of a replaced volume have reached its group.
    VolumeMerged,
    /// An attempt to merge the last writes of a replaced volume has failed.
    VolumeNotMerged,
    /// A duplication is starting, copying or paused.
    DuplicationWaiting,
    /// Writes are duplicated as they happen.
    DuplicationReady,
    /// A duplication has a problem.
    DuplicationInterrupted,
    /// A duplication or an external member was removed.
    DuplicationRemoved,
    /// Another cluster accepts the writes.
    WriterChanged,
    /// A partition starts to move to another shard.
    MoveStarted,
    /// A partition belongs to its new shard.
    MoveCompleted,
    /// A move was taken back.
    MoveCancelled,
}

impl Reason {
    /// Returns the type of events with this reason.
    pub fn severity(self) -> Severity {
        match self {
            Self::FailoverStarted
            | Self::ClaimPassedOn
            | Self::WriterLost
            | Self::SlotLost
            | Self::QuorumModeEnded
            | Self::ResyncRequested
            | Self::InstanceRestarted
            | Self::InstancesUnreachable
            | Self::InstanceRelocated
            | Self::RequestRefused
            | Self::VolumeNotMerged
            | Self::ClientsUnrestricted
            | Self::DuplicationInterrupted
            | Self::VolumeNotExpanded => Severity::Warning,
            Self::FirstPrimary
            | Self::ClientsRestricted
            | Self::PrimaryResumes
            | Self::WriterSwitched
            | Self::SlotSwitched
            | Self::OldWriterFenced
            | Self::ReplicaRepointed
            | Self::PeerFormed
            | Self::VotersChanged
            | Self::MemberRemoved
            | Self::InstanceStarted
            | Self::InstanceStopped
            | Self::SwitchoverStarted
            | Self::InstanceReplaced
            | Self::InstanceResized
            | Self::SettingsApplied
            | Self::RequestDone
            | Self::VolumeMerged
            | Self::FailoverServed
            | Self::FailoverRestored
            | Self::DuplicationWaiting
            | Self::DuplicationReady
            | Self::DuplicationRemoved
            | Self::WriterChanged
            | Self::MoveStarted
            | Self::MoveCompleted
            | Self::MoveCancelled
            | Self::PasswordChanging
            | Self::PasswordChanged => Severity::Normal,
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// One event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Machine-readable reason.
    pub reason: Reason,
    /// Human-readable description.
    pub message: String,
}

impl Event {
    /// Creates an event.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let severity = self.reason.severity();
        write!(f, "{severity:?} {}: {}", self.reason, self.message)
    }
}
