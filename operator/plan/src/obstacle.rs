//! Obstacles: problems of a resource that the operator cannot solve, such as an object that cannot be created.

use serde::{Deserialize, Serialize};
use tandem_api::ConditionStatus;
use tandem_api::instances::{RestoreFrom, Tls};

/// A problem of a resource that needs a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Obstacle {
    /// Determines the condition that reports it.
    pub kind: ObstacleKind,
    /// Human-readable description. The last sentence is the remedy.
    pub message: String,
    /// Whether it keeps the clients of `-rw` from reaching a master.
    #[serde(default)]
    pub cuts_off: bool,
}

/// Kind of an obstacle. Each kind has its own condition, which exists only while there is such an obstacle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ObstacleKind {
    /// An object that the resource needs exists and has another owner.
    NameTaken,
    /// `spec.config` has a setting that the server rejects.
    ConfigRefused,
    /// A Secret that pods need to start is missing or has no usable value.
    SecretMissing,
    /// The certificate has expired, so that no new connection with TLS succeeds.
    CertificateExpired,
    /// The file of `spec.auth.usersSecretName` is missing or invalid.
    UsersRefused,
    /// An object cannot be created or updated.
    WriteFailed,
    /// The data of `spec.restoreFrom` is not on all instances yet.
    Restoring,
    /// The data of `spec.restoreFrom` cannot be restored.
    RestoreFailed,
    /// The Service `-rw` selects a master, but Kubernetes does not route clients to it.
    NotRouted,
    /// A key of `spec.config` has no effect, or `spec.tls` in `tandem local`. The resource stays ready.
    ConfigIgnored,
    /// A running instance refuses a valid setting, and has applied the others. The resource stays ready.
    SettingRefused,
    /// A volume cannot be resized as specified. The resource stays ready.
    VolumeNotResized,
    /// An instance has no address for external clients. The resource stays ready.
    NoExternalAddress,
    /// An instance cannot merge its data files. The resource stays ready.
    CompactionStalled,
    /// Two instances have the same records, but different data. The resource stays ready.
    CopiesDiffer,
    /// An instance has returned with writes to a partition that has moved. The resource stays ready.
    WritesSetAside,
    /// The Secret of `spec.tls` is missing or invalid. The instances do not use it, so the resource stays ready.
    CertificateUnusable,
    /// The certificate should have been renewed by now. The resource stays ready.
    CertificateExpiring,
    /// The mode is Async only because there are too few replicas. The resource stays ready.
    AsyncByDefault,
}

impl ObstacleKind {
    /// Returns the type, status and reason of its condition.
    pub fn condition(self) -> (&'static str, ConditionStatus, &'static str) {
        match self {
            Self::NameTaken => ("NameTaken", ConditionStatus::True, "NotOwned"),
            Self::ConfigRefused => ("ConfigApplied", ConditionStatus::False, "Refused"),
            Self::SettingRefused => ("ConfigApplied", ConditionStatus::False, "RefusedByInstance"),
            Self::SecretMissing => ("SecretsAvailable", ConditionStatus::False, "Missing"),
            Self::UsersRefused => ("UsersApplied", ConditionStatus::False, "Refused"),
            Self::ConfigIgnored => ("ConfigEffective", ConditionStatus::False, "NoEffect"),
            Self::CertificateExpired => (
                Tls::CERTIFICATE_CONDITION,
                ConditionStatus::False,
                "Expired",
            ),
            Self::CertificateUnusable => (
                Tls::CERTIFICATE_CONDITION,
                ConditionStatus::False,
                "Unusable",
            ),
            Self::CertificateExpiring => (
                Tls::CERTIFICATE_CONDITION,
                ConditionStatus::False,
                "ExpiresSoon",
            ),
            Self::WriteFailed => ("ObjectsApplied", ConditionStatus::False, "WriteFailed"),
            Self::Restoring => (RestoreFrom::CONDITION, ConditionStatus::False, "Restoring"),
            Self::RestoreFailed => (
                RestoreFrom::CONDITION,
                ConditionStatus::False,
                "RestoreFailed",
            ),
            Self::NotRouted => ("Routed", ConditionStatus::False, "EndpointsBehind"),
            Self::VolumeNotResized => ("StorageResized", ConditionStatus::False, "Refused"),
            Self::NoExternalAddress => ("Exposed", ConditionStatus::False, "NoAddress"),
            Self::CompactionStalled => ("Compacted", ConditionStatus::False, "Stalled"),
            Self::CopiesDiffer => ("CopiesEqual", ConditionStatus::False, "KeysDiffer"),
            Self::WritesSetAside => ("WritesMerged", ConditionStatus::False, "PartitionMoved"),
            Self::AsyncByDefault => ("QuorumMode", ConditionStatus::False, "TooFewReplicas"),
        }
    }

    /// Returns the reason for the condition `Ready`, or `None` if this kind does not affect readiness.
    pub fn reason(self) -> Option<&'static str> {
        match self {
            Self::NameTaken => Some("NameTaken"),
            Self::ConfigRefused => Some("InvalidSpecification"),
            Self::SecretMissing => Some("NoPassword"),
            Self::UsersRefused => Some("InvalidUsers"),
            Self::CertificateExpired => Some("CertificateExpired"),
            Self::WriteFailed => Some("WriteFailed"),
            Self::Restoring => Some("Restoring"),
            Self::RestoreFailed => Some("RestoreFailed"),
            Self::NotRouted => Some("NotRouted"),
            Self::VolumeNotResized
            | Self::ConfigIgnored
            | Self::SettingRefused
            | Self::NoExternalAddress
            | Self::CompactionStalled
            | Self::CertificateUnusable
            | Self::CertificateExpiring
            | Self::AsyncByDefault
            | Self::WritesSetAside
            | Self::CopiesDiffer => None,
        }
    }

    /// Whether it is an unfinished restore, from which the planner keeps all clients away.
    pub fn is_restore(self) -> bool {
        matches!(self, Self::Restoring | Self::RestoreFailed)
    }

    /// Whether it can keep instances from starting. `Ready` then names it before the missing instances.
    pub fn prevents_start(self) -> bool {
        matches!(
            self,
            Self::NameTaken | Self::ConfigRefused | Self::SecretMissing | Self::CertificateExpired
        )
    }
}
