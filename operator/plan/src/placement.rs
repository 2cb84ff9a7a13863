//! The runtime's information about an instance: its node, whether it has to move or is outdated, and why it cannot
//! run. A runtime without such information uses the default.

use serde::{Deserialize, Serialize};
use tandem_api::InstanceName;
use tandem_proto::Contact;

/// Why the pod of an instance is kept although its volume was deleted.
pub(crate) const ONLY_COPY: &str = "its volume was deleted, and no other instance has all its writes yet; if that \
                                    lasts, give its group a working replica, or delete the pod to give them up";

/// State of an instance's pod, node and volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Placement {
    /// Name of its node.
    pub node: Option<String>,
    /// Zone of its node.
    pub zone: Option<String>,
    /// With [`Trouble::NodeLost`]: for how long. The largest value if the volume is known to be gone with the node.
    pub away_ms: u64,
    /// Why it has to leave its node, for example `node n1 is cordoned`. A primary switches over first.
    pub leaving: Option<String>,
    /// Whether its pod has a deletion timestamp. No replacement can start until the pod is gone, which may be never.
    pub terminating: bool,
    /// The parts that differ from the specification, such as `image`. The instance has to be replaced.
    pub outdated: Option<String>,
    /// Whether only its requests and limits are outdated, and can be changed while it runs.
    pub resizable: bool,
    /// Whether its volume was deleted, and only exists until the pod is replaced. It implies `outdated`.
    pub volume_deleted: bool,
    /// Whether it is a successor whose volume has become that of its predecessor.
    pub is_handed_over: bool,
    /// Whether its pod is labelled as a primary. The label follows the role with a delay.
    pub has_primary_label: bool,
    /// Whether `spec.maintenance` stops it. The planner sets this.
    pub fenced: bool,
    /// A persistent problem that keeps it from running.
    pub trouble: Option<Trouble>,
    /// Readiness according to the runtime, if it reports any.
    pub ready: Option<bool>,
    /// Whether the runtime's own probe shows that the process has stopped working. One that was never ready has not.
    pub is_failing: bool,
    /// Whether the runtime restarts the process by itself, as a kubelet does. No start is planned then.
    pub restarts_itself: bool,
    /// Where external clients reach it, once that is known.
    pub external: Option<Contact>,
}

/// A place that an instance leaves or avoids.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    /// A node that is lost.
    LostNode(String),
    /// A lost node whose volume may have writes that no other instance has.
    LostWithWrites(String),
    /// A node that works.
    Node(String),
    /// A zone.
    Zone(String),
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::LostNode(name) => write!(f, "the lost node {name}"),
            Self::LostWithWrites(name) => {
                write!(f, "the lost node {name}, which may have unmerged writes")
            }
            Self::Node(name) => write!(f, "node {name}"),
            Self::Zone(name) => write!(f, "zone {name}"),
        }
    }
}

/// The nodes of one group of a `ShardedCluster`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardGroup {
    /// The holder of its claim.
    pub primary: InstanceName,
    /// The node of that instance.
    pub node: String,
    /// The nodes of the replicas that are ready, and do not have to leave.
    pub replica_nodes: Vec<String>,
}

/// The possibilities of a group to move a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Room {
    /// The nodes that are open to it.
    Nodes(Vec<FreeNode>),
    /// None for now, because a recent move has not helped.
    Paused,
}

/// A node that would accept an instance, if it has the resources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FreeNode {
    /// Its name.
    pub name: String,
    /// Its zone.
    pub zone: Option<String>,
}

/// A persistent problem that keeps an instance from running.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trouble {
    /// Its pod or volume cannot be created, for example because a policy or quota refuses it.
    NotCreated {
        /// The error.
        why: String,
    },
    /// Its image cannot be pulled.
    Image {
        /// The image.
        image: String,
        /// Whether the registry denies access.
        is_denied: bool,
    },
    /// Its pod cannot be scheduled.
    Unschedulable {
        /// The scheduler's message or, if known, the node to which its volume is bound.
        why: String,
    },
    /// The node of its pod or of its volume does not report, is out of service, or was deleted.
    NodeLost {
        /// The node.
        node: String,
        /// Whether it was deleted or declared out of service.
        is_gone: bool,
    },
    /// It was killed at its memory limit.
    OutOfMemory {
        /// Restarts so far.
        times: u32,
        /// The memory limit, as specified.
        limit: Option<String>,
    },
    /// Its process exits soon after each start.
    CrashLoop {
        /// Restarts so far.
        times: u32,
        /// Status of the last exit.
        how: String,
    },
    /// Any other problem that the runtime reports.
    Other {
        /// The runtime's reason, in CamelCase.
        reason: String,
        /// The runtime's message.
        message: String,
    },
}

impl Trouble {
    /// Returns the reason for a condition: one CamelCase word, stable across releases.
    pub fn reason(&self) -> &str {
        match self {
            Self::NotCreated { .. } => "NotCreated",
            Self::Image { .. } => "ImageNotPulled",
            Self::Unschedulable { .. } => "Unschedulable",
            Self::NodeLost { .. } => "NodeLost",
            Self::OutOfMemory { .. } => "OutOfMemory",
            Self::CrashLoop { .. } => "CrashLoop",
            Self::Other { reason, .. } => reason,
        }
    }

    /// Returns the remedy as a sentence.
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::Image {
                is_denied: true, ..
            } => "Correct spec.scheduling.imagePullSecrets.",
            Self::Image { .. } => "Correct spec.image.",
            Self::NotCreated { .. } => {
                "If a policy or quota refuses it, adapt spec.securityContext, spec.commonMetadata or spec.resources."
            }
            Self::Unschedulable { .. } => {
                "Free resources on a suitable node, or restore the node of its volume."
            }
            Self::NodeLost { is_gone: false, .. } => {
                "It is replaced after spec.failover.replaceLostAfterMs. If the node is shut down for good, `kubectl delete \
                 node` ends the wait."
            }
            Self::NodeLost { .. } => {
                "It gets a new volume once an intact primary can refill it. If none can, `kubectl tandem \
                 rebuild --force` gives up its data."
            }
            Self::OutOfMemory { .. } => "Raise spec.resources.limits.memory.",
            Self::CrashLoop { .. } => "`kubectl tandem logs --previous` shows why.",
            Self::Other { .. } => "`kubectl describe pod` shows more.",
        }
    }

    /// Describes the problem in one sentence for all affected instances.
    pub fn of(&self, names: &[&str]) -> String {
        match (self, names) {
            (Self::Image { .. }, _) => format!("{self} ({})", names.join(", ")),
            (_, [name]) => format!("{name} {self}"),
            _ => format!("{}: each {self}", names.join(", ")),
        }
    }
}

/// Formats a phrase that follows the name of the instance.
impl std::fmt::Display for Trouble {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Image { image, is_denied } => {
                let why = if *is_denied {
                    ": the registry denies access"
                } else {
                    ""
                };
                write!(f, "image {image} cannot be pulled{why}")
            }
            Self::NotCreated { why } => write!(f, "cannot be created: {why}"),
            Self::Unschedulable { why } => write!(f, "cannot be scheduled: {why}"),
            Self::NodeLost {
                node,
                is_gone: true,
            } => write!(f, "has lost its node {node}"),
            Self::NodeLost { node, .. } => write!(f, "is on node {node}, which does not report"),
            Self::OutOfMemory { times, limit } => {
                let limit = limit
                    .as_ref()
                    .map_or(String::new(), |limit| format!(" of {limit}"));
                let restarts = restarts(*times);
                write!(f, "was killed at its memory limit{limit} ({restarts})")
            }
            Self::CrashLoop { times, how } => {
                write!(
                    f,
                    "ends soon after each start: {how} ({})",
                    restarts(*times)
                )
            }
            Self::Other { reason, message } if message.is_empty() => {
                write!(f, "does not start: {reason}")
            }
            Self::Other { reason, message } => write!(f, "does not start: {reason}: {message}"),
        }
    }
}

fn restarts(times: u32) -> String {
    let s = if times == 1 { "" } else { "s" };
    format!("{times} restart{s} so far")
}

impl Placement {
    /// Returns why the instance will stop: its pod is terminating, its node is being drained, or it is fenced.
    pub fn leaving_reason(&self) -> Option<&str> {
        if self.terminating {
            return Some(self.leaving.as_deref().unwrap_or("it is being deleted"));
        }
        self.leaving
            .as_deref()
            .or(self.fenced.then_some("stopped for maintenance"))
    }
}
