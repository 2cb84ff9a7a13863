//! The changes of the system database that a restore to a moment needs, as archives store them in JSON.

use super::users::Word;
use serde::{Deserialize, Serialize};
use tandem_merge::Stamp;

/// A change, and the time of its record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    /// The time of the write, by its writer's clock.
    pub time: Stamp,
    /// Its effect.
    pub change: Change,
}

/// The new state of a definition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// The name of a user, and its rules unless it is deleted.
    User(String, Option<Vec<Word>>),
    /// The name of a library of functions, and its code unless it is deleted.
    Library(String, Option<Word>),
    /// All users are deleted.
    NoUsers,
    /// All libraries are deleted.
    NoLibraries,
    /// Whether an import from Redis lacks a part of its data from now on.
    Partial(bool),
}
