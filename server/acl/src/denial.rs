//! Reasons why a user may not run a command, and their messages.

use std::borrow::Cow;
use tandem_proto::command::Named;

/// A missing permission. If several selectors deny a command, the greatest denial is reported: it
/// belongs to the selector that came closest to allowing the command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Denial {
    /// The command itself.
    Command,
    /// The key at this index of the arguments.
    Key(usize),
    /// The pattern of `SORT BY` or `SORT GET` at this index, which can name any key.
    SortPattern(usize),
    /// The channel at this index.
    Channel(usize),
}

impl Denial {
    /// Returns the field `reason` of `ACL LOG`.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Key(_) | Self::SortPattern(_) => "key",
            Self::Channel(_) => "channel",
        }
    }

    /// Returns the name of the denied command, key or channel.
    pub fn object<'a>(self, named: Named, args: &[&'a [u8]]) -> Cow<'a, str> {
        match self {
            Self::Command => named.name(),
            Self::Key(at) | Self::SortPattern(at) | Self::Channel(at) => {
                String::from_utf8_lossy(args[at])
            }
        }
    }

    /// Returns the reply of `ACL DRYRUN`.
    pub fn explain(self, user: &str, named: Named, args: &[&[u8]]) -> String {
        let verb = if self == Self::Command {
            "run"
        } else {
            "access"
        };
        let (object, kind) = (self.object(named, args), self.reason());
        format!("User {user} has no permissions to {verb} the '{object}' {kind}")
    }

    /// Returns the error reply to the command.
    pub fn error(self, user: &str, named: Named, args: &[&[u8]]) -> String {
        match self {
            Self::Command => format!("NOPERM {}", self.explain(user, named, args)),
            Self::Key(_) | Self::Channel(_) => {
                format!("NOPERM No permissions to access a {}", self.reason())
            }
            Self::SortPattern(at) => format!(
                "ERR {} option of SORT denied due to insufficient ACL permissions.",
                String::from_utf8_lossy(args[at - 1]).to_uppercase()
            ),
        }
    }
}
