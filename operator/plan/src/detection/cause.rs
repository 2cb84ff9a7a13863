//! The reasons for replacing a primary.

use serde::{Deserialize, Serialize};
use tandem_api::InstanceName;

/// Reason for replacing a primary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The process has exited, or was never started.
    Exited {
        /// Exit status, or why the process does not run.
        how: String,
    },
    /// An fsync has failed, or a write has met a damaged file. The instance refuses writes until it is restarted.
    Poisoned,
    /// Writes wait for the disk.
    DiskHung {
        /// Age of the oldest write that is not durable.
        unsynced_ms: u64,
    },
    /// The process runs but does not answer.
    Hung {
        /// Milliseconds since its last answer.
        silent_ms: u64,
    },
    /// The process was restarted and has not answered since.
    NotBack {
        /// Milliseconds since it was started.
        since_ms: u64,
    },
    /// The promotion of the holder of the claim timed out.
    NotOpened {
        /// The claimed instance.
        instance: InstanceName,
        /// Milliseconds since the claim.
        waited_ms: u64,
    },
    /// In quorum mode, most of its voters have lost their links to it.
    NoMajority,
    /// It told its voters that it no longer leads, usually after a restart.
    Resigned,
    /// The voters have elected a primary, and give no reason.
    Elected,
    /// The primary stays, and gets new voters in place of a majority that has lost its volumes.
    VotersLost,
    /// The group starts again without any of its data.
    VolumesLost,
    /// The primary stays, and moves past an epoch that the claim or an instance has reached without it.
    EpochUsed,
    /// The primary stays, and begins an epoch in the other mode.
    ModeChanged,
    /// A user requested another primary.
    Requested,
    /// The pod is terminating, its node is being drained, or the instance is fenced.
    Leaving {
        /// Which of these applies.
        why: String,
    },
    /// The pod differs from the specification and has to be replaced.
    Outdated {
        /// The difference from the specification.
        what: String,
    },
    /// The primary works, but has a damaged file or a full volume.
    Defect {
        /// Which of these applies.
        why: String,
    },
    /// A scale-down removes the instance.
    Surplus,
    /// The primary shares its node with that of another group or shard, so both could fail together.
    Together {
        /// The shared node.
        node: String,
    },
}

impl std::fmt::Display for Cause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Exited { how } => write!(f, "process ended: {how}"),
            Self::Poisoned => f.write_str("disk failed"),
            Self::DiskHung { unsynced_ms } => write!(f, "disk hung for {unsynced_ms} ms"),
            Self::Hung { silent_ms } => write!(f, "no answer for {silent_ms} ms"),
            Self::NotBack { since_ms } => {
                write!(f, "no answer within {since_ms} ms of its start")
            }
            Self::NotOpened {
                instance,
                waited_ms,
            } => write!(f, "{instance} was not promoted within {waited_ms} ms"),
            Self::NoMajority => f.write_str("cut off from most of its voters"),
            Self::Resigned => f.write_str("restarted or stepped down"),
            Self::Elected => f.write_str("the voters held an election"),
            Self::VotersLost => f.write_str("most of its voters have lost their volumes"),
            Self::VolumesLost => f.write_str("the group has lost all its volumes"),
            Self::EpochUsed => f.write_str("a later epoch was in use before"),
            Self::ModeChanged => f.write_str(
                "spec.sync.mode, or its default for this number of replicas, has changed",
            ),
            Self::Requested => f.write_str("requested"),
            Self::Leaving { why } | Self::Defect { why } => f.write_str(why),
            Self::Outdated { what } => write!(f, "to be replaced, changed: {what}"),
            Self::Surplus => f.write_str("the number of replicas was lowered"),
            Self::Together { node } => write!(f, "several primaries are on node {node}"),
        }
    }
}

impl Cause {
    /// Describes the cause without its duration, so that a message stays stable.
    pub fn kind(&self) -> String {
        match self {
            Self::DiskHung { .. } => "disk hung".into(),
            Self::Hung { .. } => "no answer".into(),
            Self::NotBack { .. } => "no answer since its start".into(),
            Self::NotOpened { instance, .. } => format!("{instance} was not promoted in time"),
            other => other.to_string(),
        }
    }

    /// Whether the cause is a timeout, to which the failover cooldown applies.
    pub fn is_silence(&self) -> bool {
        matches!(
            self,
            Self::Hung { .. } | Self::NotBack { .. } | Self::NoMajority
        )
    }
}
