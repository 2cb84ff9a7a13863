//! User requests and their outcomes.
//!
//! A request is an annotation of the resource. A plan starts it, refuses it with a reason, or leaves it pending. The
//! runtime removes answered requests.
//!
//! ```text
//! switchover  a            moves the primary role of group a without losing a write
//! switchover  a=dm-a-1     the same, to this instance
//! failover    a[=dm-a-1]   the same, without waiting for the old primary
//! resync      dm-a-1       copies all data from the source of this instance
//! abandon     tj           ends a deleted duplication with this cluster without its pending writes
//! ```

use std::fmt;

use serde::{Deserialize, Serialize};
use tandem_api::{GroupName, InstanceName};

/// Type of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RequestKind {
    /// Replaces the primary without losing a write.
    Switchover,
    /// Replaces the primary immediately.
    Failover,
    /// Starts a full resync.
    Resync,
    /// Gives up the writes that the end of a duplication waits for.
    Abandon,
}

impl RequestKind {
    /// Returns the name, as in the annotation `tandem.dev/<name>`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Switchover => "switchover",
            Self::Failover => "failover",
            Self::Resync => "resync",
            Self::Abandon => "abandon",
        }
    }

    /// All types of request.
    pub const ALL: [Self; 4] = [
        Self::Switchover,
        Self::Failover,
        Self::Resync,
        Self::Abandon,
    ];
}

/// A request as the user wrote it, not validated yet.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The requested operation.
    pub kind: RequestKind,
    /// `<group>`, `<group>=<instance>`, `<instance>` or `<cluster>`.
    pub text: String,
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.as_str(), self.text)
    }
}

/// The target of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// A group and an optional target instance.
    Slot {
        /// The group.
        group: GroupName,
        /// The requested primary. Without one, the best candidate is elected.
        to: Option<InstanceName>,
    },
    /// One instance.
    Instance(InstanceName),
    /// Another cluster.
    Remote(String),
}

impl Request {
    /// Parses the target. The error describes the expected form.
    pub fn target(&self) -> Result<Target, String> {
        let wanted = match self.kind {
            RequestKind::Switchover | RequestKind::Failover => "<group> or <group>=<instance>",
            RequestKind::Resync => "<instance>",
            RequestKind::Abandon => return Ok(Target::Remote(self.text.trim().into())),
        };
        let bad = |error: tandem_api::NameError| format!("`{}`: {error}; use {wanted}", self.text);
        let text = self.text.trim();
        if self.kind == RequestKind::Resync {
            return InstanceName::parse(text).map(Target::Instance).map_err(bad);
        }
        let (group, to) = match text.split_once('=') {
            Some((group, to)) => (group, Some(InstanceName::parse(to).map_err(bad)?)),
            None => (text, None),
        };
        let group = GroupName::parse(group).map_err(bad)?;
        Ok(Target::Slot { group, to })
    }
}

/// Outcome of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// The request.
    pub request: Request,
    /// Whether the request is complete or irrevocably started. Otherwise it was refused.
    pub done: bool,
    /// Human-readable outcome.
    pub message: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_parsed_into_a_slot_or_an_instance() {
        let target = |kind, text: &str| {
            Request {
                kind,
                text: text.into(),
            }
            .target()
        };
        let a1 = InstanceName::parse("dm-a-1").unwrap();
        assert_eq!(
            target(RequestKind::Switchover, "a"),
            Ok(Target::Slot {
                group: GroupName::a(),
                to: None
            })
        );
        assert_eq!(
            target(RequestKind::Failover, "a=dm-a-1"),
            Ok(Target::Slot {
                group: GroupName::a(),
                to: Some(a1.clone())
            })
        );
        assert_eq!(
            target(RequestKind::Resync, "dm-a-1"),
            Ok(Target::Instance(a1))
        );
        let refused = target(RequestKind::Switchover, "a=nobody").unwrap_err();
        assert!(refused.contains("use <group> or <group>=<instance>"));
        assert!(target(RequestKind::Resync, "").is_err());
    }
}
