//! The version of the link protocol.
//!
//! The receiver offers its own in the greeting, and the source answers with the lower of that and its own. A tunnel has
//! no greeting, so its source learns the version from the hello, and its receiver does not learn it.

/// A version of the link protocol. Each one includes all features of those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(pub u32);

impl Version {
    /// The version of this release.
    pub const CURRENT: Self = Self(5);
}
