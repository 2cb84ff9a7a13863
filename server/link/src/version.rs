//! The version of the link protocol.
//!
//! The receiver offers its own in the greeting, and the source answers with the lower of that and its own. A tunnel has
//! no greeting, so its source learns the version from the hello, and its receiver does not learn it.

use crate::message::{Refusal, RefuseCode};

/// A version of the link protocol. Each one includes all features of those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(pub u32);

impl Version {
    /// The version of this release.
    pub const CURRENT: Self = Self(5);

    /// Refuses a version that this release does not speak.
    pub fn check(self) -> Result<(), Refusal> {
        if (Self::PREVIOUS..=Self::CURRENT).contains(&self) {
            return Ok(());
        }
        let text = format!(
            "link protocol {} is not supported: this release is linked only to 0.3.0 and later; upgrade the older \
             instance, one release at a time",
            self.0
        );
        Err(Refusal::new(RefuseCode::Format, text))
    }
}
