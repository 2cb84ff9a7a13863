//! A password that cannot be logged by accident.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A password. It has no `Display`, and `Debug` hides it. It is serialized only for files and peers that need it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Creates a password; `None` if the text is empty.
    pub fn new(text: &str) -> Option<Self> {
        (!text.is_empty()).then(|| Self(text.to_owned()))
    }

    /// Returns the password, only for sending it or writing it to the configuration file.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Compares in constant time.
    pub fn is_matched_by(&self, given: &[u8]) -> bool {
        let expected = self.0.as_bytes();
        let differing = (0..given.len()).fold(0u8, |seen, at| {
            seen | (given[at] ^ expected.get(at).copied().unwrap_or(0))
        });
        expected.len() == given.len() && std::hint::black_box(differing) == 0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}
