//! Validation errors of a specification. Each message names the field and the remedy.

use tandem_api::NameError;
use tandem_proto::status::SERVER_ID_MAX;

/// Maximum number of replicas per master.
pub(super) const REPLICAS_MAX: u8 = 5;

/// Reason why a specification is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSpec {
    /// metadata.name is absent or unusable.
    #[error("metadata.name is invalid")]
    Name(#[source] NameError),
    /// A count is out of range.
    #[error("{field} is {found}; it must be between {least} and {most}")]
    Count {
        /// The field.
        field: String,
        /// The invalid number.
        found: usize,
        /// The minimum.
        least: usize,
        /// The maximum.
        most: usize,
    },
    /// A server id is out of range.
    #[error("{field} is {found}; it must be between 1 and {SERVER_ID_MAX}")]
    ServerId {
        /// The field.
        field: String,
        /// The invalid id.
        found: u32,
    },
    /// Two groups have the same server id.
    #[error("{fields} is {found} for both {one} and {other}; use different ids")]
    EqualServerIds {
        /// The field.
        fields: &'static str,
        /// The first group.
        one: String,
        /// The second group.
        other: String,
        /// The id.
        found: u32,
    },
    /// The name of a member is unusable.
    #[error("spec.members contains an invalid name")]
    MemberName(#[source] NameError),
    /// An external member has settings of pods or Services.
    #[error(
        "member {0} is external and is configured where it runs; keep only its name and `external`"
    )]
    ExternalSettings(String),
    /// Clients outside of Kubernetes would need no password.
    #[error("spec.externalAccess needs a password; set spec.auth.enabled to true")]
    ExternalWithoutPassword,
    /// Two instances have the same external address.
    #[error(
        "spec.externalAccess.addresses gives {0} the address of another instance; give it its own host or ports"
    )]
    SharedAddress(String),
    /// The name of a member is taken.
    #[error("spec.members contains `{name}`, which is already in use; choose another name")]
    MemberNameTaken {
        /// The name.
        name: String,
    },
    /// A configuration key that the operator sets.
    #[error("spec.config contains `{key}`, which is set by the operator; remove it")]
    OperatorKey {
        /// The key.
        key: String,
    },
    /// A configuration key is malformed, or its value has several lines.
    #[error("spec.config contains `{key}`, which is not a valid key with a one-line value")]
    MalformedKey {
        /// The key.
        key: String,
    },
    /// More in-sync replicas required than there are replicas.
    #[error(
        "spec.sync.durableAcks is {acks}, but {field} is {replicas}: every write would be refused; lower the \
         first or raise the second"
    )]
    TooManyAcks {
        /// Value of `durableAcks`.
        acks: u8,
        /// Field with the number of replicas.
        field: String,
        /// Number of replicas.
        replicas: u8,
    },
    /// A group in quorum mode has only one instance.
    #[error(
        "spec.sync.mode is Quorum, but {field} is 0: no other instance could hold a write; raise it to 2, or set \
         the mode to Async"
    )]
    QuorumWithoutReplica {
        /// Field with the number of replicas.
        field: String,
    },
    /// `-rw` would select instances that cannot stand in for their primary.
    #[error(
        "spec.services.rwTargets is Voters, which needs replicas that elect their primary and forward to it; \
         {remedy}, or set rwTargets to Primary"
    )]
    RwTargets {
        /// The change that is missing.
        remedy: String,
    },
    /// An interval is out of range.
    #[error("spec.failover.{field} is {found}; it must be between {least} and {most} ms")]
    Interval {
        /// The field.
        field: &'static str,
        /// The invalid value.
        found: u64,
        /// The minimum.
        least: u64,
        /// The maximum.
        most: u64,
    },
    /// A size is not a Kubernetes quantity.
    #[error("{field} is `{found}`; use a Kubernetes quantity, for example 20Gi")]
    Size {
        /// The field.
        field: &'static str,
        /// The invalid text.
        found: String,
    },
    /// The name of the Secret is invalid.
    #[error(
        "{field} is `{found}`; it must consist of lower-case letters, digits, `-` and `.`, and \
         start and end with a letter or digit"
    )]
    SecretName {
        /// The field.
        field: &'static str,
        /// The invalid name.
        found: String,
    },
    /// The name for Sentinel clients is invalid.
    #[error("spec.sentinel.masterName is `{0}`; use 1 to 128 letters, digits, `.`, `_` and `-`")]
    MasterName(String),
    /// The hang timeout is shorter than two probe intervals.
    #[error(
        "spec.failover.hangTimeoutMs is {hang_ms}; it must be at least twice spec.failover.probeIntervalMs \
         ({probe_ms})"
    )]
    HangTimeout {
        /// Hang timeout.
        hang_ms: u64,
        /// Probe interval.
        probe_ms: u64,
    },
    /// An addition to the pods cannot be used.
    #[error("spec.extras.{0}")]
    Extras(String),
    /// The promotion timeout is shorter than a promotion can take.
    #[error(
        "spec.failover.promotionTimeoutMs is {promotion_timeout_ms}; it must be at least collectMs \
         ({collect_ms}) + hangTimeoutMs ({hang_ms})"
    )]
    PromotionTimeout {
        /// Promotion timeout.
        promotion_timeout_ms: u64,
        /// Collection time.
        collect_ms: u64,
        /// Hang timeout.
        hang_ms: u64,
    },
}
