//! What this crate does only for release 0.3.0.

use crate::version::Version;

impl Version {
    /// The version of release 0.3.0, which announces 3 in a tunnel.
    pub const PREVIOUS: Self = Self(4);

    /// Whether the other side runs release 0.3.0. It neither encrypts links nor knows the level of the data set.
    pub fn is_previous(self) -> bool {
        self <= Self::PREVIOUS
    }
}
