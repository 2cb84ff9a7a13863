//! The states of a group. The module `group` has a diagram of the transitions.

use std::fmt;

use serde::{Deserialize, Serialize};
use tandem_api::InstanceName;
use tandem_proto::Epoch;

/// State of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// There is no primary, and instances that may have newer data have not answered yet.
    Assembling {
        /// The instances that are still starting.
        waiting_for: Vec<InstanceName>,
    },
    /// An instance is being promoted, under its claim or by an election.
    Opening {
        /// The claimed instance.
        primary: InstanceName,
        /// The claimed epoch.
        epoch: Epoch,
    },
    /// The holder of the claim is the primary.
    Serving {
        /// The primary.
        primary: InstanceName,
        /// Its epoch.
        epoch: Epoch,
    },
    /// The primary is silent, but its failure is not confirmed.
    Suspect {
        /// The primary.
        primary: InstanceName,
        /// Its epoch.
        epoch: Epoch,
        /// The evidence that is still missing.
        missing: String,
    },
    /// The voters are expected to elect a primary, and no candidate is known yet.
    Electing {
        /// The former primary.
        primary: InstanceName,
        /// Its epoch.
        epoch: Epoch,
    },
    /// No primary, and no eligible candidate.
    Lost {
        /// Why no instance can be promoted.
        why: String,
    },
}

impl State {
    /// Returns the primary, even if it is suspected or its successor is being elected.
    pub fn primary(&self) -> Option<&InstanceName> {
        match self {
            Self::Serving { primary, .. }
            | Self::Suspect { primary, .. }
            | Self::Electing { primary, .. } => Some(primary),
            Self::Assembling { .. } | Self::Opening { .. } | Self::Lost { .. } => None,
        }
    }

    /// Returns the primary, if it has recently confirmed its role.
    pub fn serving(&self) -> Option<&InstanceName> {
        match self {
            Self::Serving { primary, .. } => Some(primary),
            _ => None,
        }
    }

    /// Describes the state for a message about the group. The text has no durations, so that it stays stable.
    pub fn sentence(&self) -> String {
        match self {
            Self::Assembling { waiting_for } => {
                let names: Vec<&str> = waiting_for.iter().map(InstanceName::as_str).collect();
                format!(
                    "It waits for the first answer of {}, which may hold the newest data",
                    names.join(", ")
                )
            }
            Self::Opening { primary, .. } => format!("{primary} is being promoted"),
            Self::Serving { primary, .. } => format!("{primary} is its primary"),
            Self::Suspect { primary, .. } => {
                format!("{primary} does not answer, and too few others confirm that it is lost")
            }
            Self::Electing { primary, .. } => {
                format!("The voters are electing a successor of {primary}")
            }
            Self::Lost { why } => why.clone(),
        }
    }

    /// Returns the epoch of the claim, if its holder is or is becoming the primary.
    pub fn epoch(&self) -> Option<Epoch> {
        match self {
            Self::Opening { epoch, .. }
            | Self::Serving { epoch, .. }
            | Self::Electing { epoch, .. }
            | Self::Suspect { epoch, .. } => Some(*epoch),
            Self::Assembling { .. } | Self::Lost { .. } => None,
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Assembling { waiting_for } => {
                let names: Vec<&str> = waiting_for.iter().map(InstanceName::as_str).collect();
                write!(f, "assembling, waits for {}", names.join(" "))
            }
            Self::Opening { primary, epoch } => write!(f, "opening {primary} epoch {epoch}"),
            Self::Serving { primary, epoch } => write!(f, "serving {primary} epoch {epoch}"),
            Self::Suspect {
                primary,
                epoch,
                missing,
            } => {
                write!(f, "suspect {primary} epoch {epoch}: {missing}")
            }
            Self::Electing { primary, epoch } => {
                write!(f, "electing after {primary} epoch {epoch}")
            }
            Self::Lost { why } => write!(f, "lost: {why}"),
        }
    }
}
