//! Errors of JSON commands. Unlike a [`Refusal`], they quote paths and the parser.

use crate::refusal::Refusal;
use std::fmt::Display;

/// The complete text of an error reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Failure(String);

pub(crate) type Result<T = ()> = std::result::Result<T, Failure>;

impl Failure {
    pub(super) fn new(reason: impl Display) -> Self {
        Self(format!("ERR {reason}"))
    }

    pub(super) fn no_key() -> Self {
        Self::new("could not perform this operation on a key that doesn't exist")
    }

    /// Returns the error for a write whose path has no match, and does not name a single place.
    pub(super) fn not_static() -> Self {
        Self::new("wrong static path")
    }

    /// Returns the error for a write to an element that does not exist.
    pub(super) fn no_element() -> Self {
        Self::new("array index out of range")
    }

    pub(super) fn wrong_type(expected: &str, found: &str) -> Self {
        Self(format!(
            "WRONGTYPE wrong type of path value - expected {expected} but found {found}"
        ))
    }
}

/// Returns the part of a path or pattern that an error quotes.
pub(super) fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(256)]
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self(refusal.to_string())
    }
}
