//! What this crate does only for release 0.3.0.

use crate::version::Version;
use tandem_store::Database;
use tandem_store::mark::Mark;

impl Version {
    /// The version of release 0.3.0, which announces 3 in a tunnel.
    pub const PREVIOUS: Self = Self(4);

    /// Whether the other side runs release 0.3.0. It neither encrypts links nor knows the level of the data set.
    pub fn is_previous(self) -> bool {
        self <= Self::PREVIOUS
    }
}

/// The level of the data that this release writes. Release 0.3.0 reads only the one before it.
pub const LEVEL: u32 = 4;

/// Whether a database has records of the current level, so that no instance of release 0.3.0 shares it.
pub fn has_left_previous(database: &Database) -> bool {
    Mark::Level(LEVEL).is_in(&database.commit().history)
}
