//! Steps: single commands to single instances, each with a bounded duration.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use tandem_api::InstanceName;
use tandem_proto::status::quorum::{CharterStamp, Preferences, Voters};
use tandem_proto::status::{InstanceStatus, Route};
use tandem_proto::{Epoch, InstanceId, ServerId};

use crate::placement::Place;

/// An action on one instance. The epoch in a step is that of the claim it was planned under; the claim is read again
/// before each disruptive step.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Makes the holder of the claim the primary.
    Promote {
        /// The claimed instance.
        instance: InstanceName,
        /// The claimed epoch.
        epoch: Epoch,
        /// Instances from which it fetches missing writes before it accepts clients.
        collect_from: Vec<InstanceName>,
        /// Present in quorum mode. The instances in `collect_from` are then sealed first.
        quorum: Option<QuorumPromotion>,
    },
    /// Changes the voters of a primary in quorum mode.
    SetVoters {
        /// The primary.
        instance: InstanceName,
        /// Its epoch.
        epoch: Epoch,
        /// The voters in the stored claim.
        voters: Voters,
    },
    /// Tells the leader of a quorum which charter the group should have.
    Prefer {
        /// The leader.
        instance: InstanceName,
        /// Its epoch.
        epoch: Epoch,
        /// Stamp of its charter. It refuses the step if that has changed.
        seen: CharterStamp,
        /// The wanted charter.
        preferences: Preferences,
    },
    /// Demotes a primary of an older epoch to a replica. The new primary first fetches the writes that only it has.
    Fence {
        /// The old primary.
        instance: InstanceName,
        /// Epoch of the new primary.
        epoch: Epoch,
        /// The primary to follow.
        primary: InstanceName,
    },
    /// Sends a former holder of the claim the epoch between its own and the current one. It then accepts no writes, and
    /// its pending promotion can no longer complete.
    Withdraw {
        /// The former holder.
        instance: InstanceName,
        /// The epoch of the current claim, minus one.
        epoch: Epoch,
    },
    /// Points a replica, or an instance without role, at the primary.
    Follow {
        /// The follower.
        instance: InstanceName,
        /// Epoch of the primary.
        epoch: Epoch,
        /// The primary.
        primary: InstanceName,
    },
    /// Replaces the list of peers from which a primary replicates.
    Peer {
        /// The primary.
        instance: InstanceName,
        /// The primaries of the linked groups.
        peers: Vec<Peer>,
    },
    /// Removes a group from the data set. The instance refuses that group from then on.
    Remove {
        /// The instance that receives the command.
        instance: InstanceName,
        /// Server id of the group.
        server_id: ServerId,
    },
    /// Sets the list of groups that share the data set.
    Members {
        /// The instance that receives the command.
        instance: InstanceName,
        /// Server ids of all those groups.
        server_ids: Vec<ServerId>,
        /// Ids of all instances of its own group, if it still lists others that are gone for good. Empty otherwise.
        instances: Vec<InstanceId>,
        /// Whether it has to expect late writes from a volume that is not listed, if that has changed.
        late_writes: Option<bool>,
    },
    /// Asks for a full resync of a link.
    FullResync {
        /// The receiver of the resync.
        instance: InstanceName,
        /// The source of the resync.
        source: InstanceName,
        /// Epoch of the group's claim. Under another epoch, the roles may have changed.
        epoch: Epoch,
        /// Why it is needed, and whether it merges or replaces the data.
        mode: Resync,
    },
    /// Starts a process that does not run.
    Start {
        /// The instance.
        instance: InstanceName,
    },
    /// Kills a process that does not answer and starts it again.
    Restart {
        /// The instance.
        instance: InstanceName,
        /// Reason for the restart.
        reason: String,
    },
    /// Stops an instance and keeps its data.
    Stop {
        /// The instance.
        instance: InstanceName,
    },
    /// Shuts an instance down and recreates it from the current specification: a new pod on the same volume.
    Replace {
        /// The instance.
        instance: InstanceName,
        /// The reason for the replacement.
        reason: String,
    },
    /// Begins the move of a replica: starts its successor, or restarts it if its volume can follow it to another node.
    Move {
        /// The replica.
        instance: InstanceName,
        /// The places that are no better. Without any, it needs a new volume rather than another node.
        avoid: Vec<Place>,
    },
    /// Recreates an instance on the volume of its successor, or else on an empty one. The old volume is kept.
    Relocate {
        /// The instance.
        instance: InstanceName,
        /// The node or zone that it must leave.
        from: Place,
    },
    /// Changes the requests and limits of a running instance.
    Resize {
        /// The instance.
        instance: InstanceName,
    },
    /// Closes the client connections of a primary, each between two commands, so that the clients reconnect to the new
    /// target of their Service. The primary still accepts writes from clients that return.
    Disconnect {
        /// The primary that is being drained.
        instance: InstanceName,
    },
    /// Gives an instance the addresses of others in its group.
    Meet {
        /// The instance that lacks them.
        instance: InstanceName,
        /// The instances that it should call.
        others: Vec<InstanceName>,
    },
    /// Ends an archive that is no longer specified, so that no instance keeps log for it.
    EndArchive {
        /// The primary that was archived.
        instance: InstanceName,
    },
    /// Makes a master the only one that serves the clients of `-rw`.
    TakeRw {
        /// The new holder.
        instance: InstanceName,
        /// The route that names it.
        route: Route,
        /// Instances that may serve those clients now. They stop first, and the new holder waits for their writes.
        from: Vec<InstanceName>,
        /// Other voters that could inherit the former route, with their ids. They learn the new one before the port opens.
        voters: Vec<(InstanceName, InstanceId)>,
        /// Whether the clients can stay with the old holder. If so, the step fails rather than miss a write.
        is_planned: bool,
    },
    /// Ends the connections that a voter keeps forwarding, so that their clients reconnect to the holder.
    ReleaseRw {
        /// The forwarding voter.
        instance: InstanceName,
        /// The route that it knows.
        route: Route,
    },
    /// Makes an instance forward the clients of `-rw` to their holder.
    ForwardRw {
        /// The forwarding instance.
        instance: InstanceName,
        /// The route that names the holder.
        route: Route,
    },
    /// Sets configuration keys that apply live.
    Configure {
        /// The instance.
        instance: InstanceName,
        /// Keys and their new values.
        settings: BTreeMap<String, String>,
    },
}

/// The part of a promotion that concerns quorum mode.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QuorumPromotion {
    /// The voters in the claim.
    pub voters: Voters,
    /// A primary that still runs. It is sealed before the others, so that it can finish its commands.
    pub first: Option<InstanceName>,
    /// Whether it overrides a charter whose majority has lost its volumes.
    pub is_forced: bool,
}

/// The primary of a linked group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Peer {
    /// The instance.
    pub instance: InstanceName,
    /// Server id of its group.
    pub server_id: ServerId,
}

/// Returns the names of peers, separated by commas.
pub(crate) fn names(peers: &[Peer]) -> String {
    let names: Vec<&str> = peers.iter().map(|peer| peer.instance.as_str()).collect();
    names.join(", ")
}

/// Reason for a full resync.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resync {
    /// The peer has purged log that a primary needs. The data is merged.
    Mend,
    /// A user requested it for a primary. The data is merged.
    Merge,
    /// A user requested it for a replica. The primary's data replaces that of the replica.
    Replace,
}

impl Step {
    /// Returns the instance that the step acts on.
    pub fn instance(&self) -> &InstanceName {
        match self {
            Self::Promote { instance, .. }
            | Self::SetVoters { instance, .. }
            | Self::Prefer { instance, .. }
            | Self::Fence { instance, .. }
            | Self::Withdraw { instance, .. }
            | Self::Follow { instance, .. }
            | Self::Peer { instance, .. }
            | Self::Remove { instance, .. }
            | Self::Members { instance, .. }
            | Self::Meet { instance, .. }
            | Self::FullResync { instance, .. }
            | Self::Start { instance }
            | Self::Restart { instance, .. }
            | Self::Stop { instance }
            | Self::Replace { instance, .. }
            | Self::Move { instance, .. }
            | Self::Relocate { instance, .. }
            | Self::Resize { instance }
            | Self::Disconnect { instance }
            | Self::EndArchive { instance }
            | Self::TakeRw { instance, .. }
            | Self::ReleaseRw { instance, .. }
            | Self::ForwardRw { instance, .. }
            | Self::Configure { instance, .. } => instance,
        }
    }

    /// Describes the step as an infinitive phrase.
    pub fn purpose(&self) -> String {
        match self {
            Self::Promote { instance, .. } => format!("make {instance} the primary of its group"),
            Self::Fence {
                instance, primary, ..
            }
            | Self::Follow {
                instance, primary, ..
            } => format!("make {instance} a replica of {primary}"),
            Self::SetVoters { instance, .. } => format!("change the voters of {instance}"),
            Self::Prefer { instance, .. } => format!("change the election settings of {instance}"),
            Self::Withdraw { instance, .. } => format!("demote {instance}"),
            Self::Peer { instance, peers } => format!("connect {instance} to {}", names(peers)),
            Self::Remove {
                instance,
                server_id,
            } => format!("have {instance} refuse server id {server_id}"),
            Self::Members { instance, .. } => format!("tell {instance} which groups write"),
            Self::Meet { instance, .. } => format!("tell {instance} where its group runs"),
            Self::FullResync {
                instance,
                source,
                mode,
                ..
            } => match mode {
                Resync::Mend | Resync::Merge => {
                    format!("merge all data of {source} into {instance}")
                }
                Resync::Replace => format!("replace the data of {instance} with that of {source}"),
            },
            Self::Start { instance } => format!("start {instance}"),
            Self::Restart { instance, .. } => format!("restart {instance}"),
            Self::Stop { instance } => format!("remove {instance}"),
            Self::Replace { instance, .. } => format!("replace {instance}"),
            Self::Move { instance, .. } => format!("begin the move of {instance}"),
            Self::Relocate { instance, from } => format!("move {instance} away from {from}"),
            Self::Resize { instance } => format!("resize {instance}"),
            Self::Disconnect { instance } => format!("disconnect the clients of {instance}"),
            Self::EndArchive { instance } => format!("end the archive of {instance}"),
            Self::TakeRw { instance, .. } => format!("move the clients of -rw to {instance}"),
            Self::ReleaseRw { instance, .. } => format!("end the forwarding of {instance}"),
            Self::ForwardRw { instance, .. } => format!("tell {instance} which master serves -rw"),
            Self::Configure { instance, .. } => format!("change the settings of {instance}"),
        }
    }

    /// Whether the step interrupts clients or changes the primary. A group runs one such step at a time, and only after
    /// the claim was read again.
    pub fn is_disruptive(&self) -> bool {
        match self {
            Self::Promote { .. }
            | Self::Fence { .. }
            | Self::Withdraw { .. }
            | Self::FullResync { .. }
            | Self::Restart { .. }
            | Self::Stop { .. }
            | Self::Move { .. }
            | Self::Relocate { .. }
            | Self::Resize { .. }
            | Self::Replace { .. } => true,
            Self::Follow { .. }
            | Self::SetVoters { .. }
            | Self::Prefer { .. }
            | Self::Peer { .. }
            | Self::Remove { .. }
            | Self::Members { .. }
            | Self::Meet { .. }
            | Self::Start { .. }
            | Self::Disconnect { .. }
            | Self::EndArchive { .. }
            | Self::TakeRw { .. }
            | Self::ReleaseRw { .. }
            | Self::ForwardRw { .. }
            | Self::Configure { .. } => false,
        }
    }

    /// Whether the step would harm a voter that was elected since it reported `planned`. Neither the claim nor the
    /// instance would refuse it.
    pub fn races_with_elections(&self, planned: &InstanceStatus) -> bool {
        let is_harmful = matches!(
            self,
            Self::Restart { .. }
                | Self::Stop { .. }
                | Self::Replace { .. }
                | Self::Move { .. }
                | Self::Relocate { .. }
                | Self::FullResync { .. }
        );
        is_harmful && planned.charter().is_some()
    }

    /// Whether such a step must be dropped, because its instance has taken part in an election since the plan.
    pub fn is_outdated(&self, planned: &InstanceStatus, now: &InstanceStatus) -> bool {
        let term = |status: &InstanceStatus| status.quorum.as_ref().map(|it| it.promised);
        self.races_with_elections(planned) && term(now) > term(planned)
    }

    /// Returns the epoch of a step that changes a role or replaces data.
    pub fn epoch(&self) -> Option<Epoch> {
        match self {
            Self::Promote { epoch, .. }
            | Self::Fence { epoch, .. }
            | Self::Withdraw { epoch, .. }
            | Self::FullResync { epoch, .. }
            | Self::Follow { epoch, .. } => Some(*epoch),
            _ => None,
        }
    }

    /// Returns the key that identifies retries of this step.
    pub fn key(&self) -> StepKey {
        let mut step = self.clone();
        match &mut step {
            Self::Restart { reason, .. } | Self::Replace { reason, .. } => reason.clear(),
            Self::FullResync { epoch, mode, .. } => {
                *epoch = Epoch::NONE;
                if *mode == Resync::Mend {
                    *mode = Resync::Merge;
                }
            }
            Self::TakeRw {
                route,
                from,
                voters,
                ..
            } => {
                *route = Route::default();
                from.clear();
                voters.clear();
            }
            _ => {}
        }
        StepKey(step)
    }
}

/// Identity of a step across retries: the step without the fields that can change between them, such as its reason.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct StepKey(Step);

impl StepKey {
    /// Returns the step without those fields.
    pub fn step(&self) -> &Step {
        &self.0
    }
}

impl fmt::Display for StepKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Returns the reason in parentheses, or nothing if it is empty.
fn because(reason: &str) -> String {
    if reason.is_empty() {
        String::new()
    } else {
        format!(" ({reason})")
    }
}

impl fmt::Display for Step {
    #[expect(clippy::too_many_lines, reason = "one arm for each step")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Promote {
                instance,
                epoch,
                collect_from,
                quorum,
            } => {
                write!(f, "promote {instance} epoch {epoch}")?;
                if let Some(QuorumPromotion {
                    voters,
                    first,
                    is_forced,
                }) = quorum
                {
                    if *is_forced {
                        f.write_str(" by force")?;
                    }
                    write!(f, " with voters {}", voters.current.join(" "))?;
                    first
                        .iter()
                        .try_for_each(|first| write!(f, " after {first}"))?;
                }
                if collect_from.is_empty() {
                    return Ok(());
                }
                let names: Vec<&str> = collect_from.iter().map(InstanceName::as_str).collect();
                write!(f, " collecting from {}", names.join(" "))
            }
            Self::Fence {
                instance,
                epoch,
                primary,
            } => {
                write!(f, "fence {instance} behind {primary} epoch {epoch}")
            }
            Self::SetVoters {
                instance, voters, ..
            } => write!(f, "voters {instance}: {}", voters.current.join(" ")),
            Self::Prefer {
                instance,
                preferences,
                ..
            } => {
                write!(f, "prefer {instance}: {}", preferences.mode)?;
                let mut priorities = preferences.priorities.iter();
                priorities.try_for_each(|(id, priority)| write!(f, " {id}={priority}"))
            }
            Self::Withdraw { instance, epoch } => write!(f, "withdraw {instance} epoch {epoch}"),
            Self::Follow {
                instance,
                epoch,
                primary,
            } => {
                write!(f, "follow {instance} -> {primary} epoch {epoch}")
            }
            Self::Peer { instance, peers } => {
                let peers = peers
                    .iter()
                    .map(|peer| format!("{} server id {}", peer.instance, peer.server_id));
                let peers: Vec<String> = peers.collect();
                write!(f, "peer {instance} -> {}", peers.join(", "))
            }
            Self::Remove {
                instance,
                server_id,
            } => write!(f, "remove server id {server_id} on {instance}"),
            Self::Members {
                instance,
                server_ids,
                instances,
                late_writes,
            } => {
                let ids: Vec<String> = server_ids.iter().map(ServerId::to_string).collect();
                write!(f, "members {instance}: {}", ids.join(" "))?;
                if let Some(is_on) = late_writes {
                    write!(f, ", late writes {}", if *is_on { "on" } else { "off" })?;
                }
                if !instances.is_empty() {
                    write!(f, ", instances {}", instances.join(" "))?;
                }
                Ok(())
            }
            Self::FullResync {
                instance,
                source,
                mode,
                ..
            } => {
                let word = match mode {
                    Resync::Mend | Resync::Merge => "",
                    Resync::Replace => ", replacing its own state",
                };
                write!(f, "full resync {instance} <- {source}{word}")
            }
            Self::Start { instance } => write!(f, "start {instance}"),
            Self::Restart { instance, reason } => {
                write!(f, "restart {instance}{}", because(reason))
            }
            Self::Stop { instance } => write!(f, "stop {instance}"),
            Self::Replace { instance, reason } => {
                write!(f, "replace {instance}{}", because(reason))
            }
            Self::Move { instance, avoid } => {
                write!(f, "move {instance}")?;
                avoid.iter().try_for_each(|it| write!(f, ", not to {it}"))
            }
            Self::Relocate { instance, from } => write!(f, "relocate {instance} from {from}"),
            Self::Resize { instance } => write!(f, "resize {instance}"),
            Self::Disconnect { instance } => write!(f, "disconnect {instance}"),
            Self::EndArchive { instance } => write!(f, "end archive {instance}"),
            Self::Meet { instance, others } => {
                let names: Vec<&str> = others.iter().map(InstanceName::as_str).collect();
                write!(f, "meet {instance}: {}", names.join(" "))
            }
            Self::TakeRw {
                instance,
                from,
                is_planned,
                ..
            } => {
                let from: Vec<&str> = from.iter().map(InstanceName::as_str).collect();
                let manner = if *is_planned { "hand over" } else { "take" };
                write!(f, "{manner} -rw: {instance}{}", because(&from.join(" ")))
            }
            Self::ReleaseRw { instance, .. } => write!(f, "release -rw: {instance}"),
            Self::ForwardRw { instance, route } => {
                write!(f, "forward -rw: {instance} revision {}", route.revision)
            }
            Self::Configure { instance, settings } => {
                let words: Vec<String> = settings
                    .iter()
                    .map(|(key, value)| format!("{key}={value}"))
                    .collect();
                write!(f, "configure {instance}: {}", words.join(" "))
            }
        }
    }
}
