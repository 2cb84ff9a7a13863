//! Passwords, which are never printed.

use serde::{Deserialize, Serialize};
use std::fmt;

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
        let own = self.0.as_bytes();
        let differing = (0..given.len()).fold(0u8, |seen, at| {
            seen | (given[at] ^ own.get(at).copied().unwrap_or(0))
        });
        own.len() == given.len() && std::hint::black_box(differing) == 0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// Replaces passwords in `CONFIG GET`.
pub(crate) const REDACTED: &str = "(redacted)";

/// Whether the value of a key may be a password. Includes misspelt keys.
pub fn is_secret(key: &[u8]) -> bool {
    let key = key.to_ascii_lowercase();
    let has = |part: &str| {
        key.windows(part.len())
            .any(|window| window == part.as_bytes())
    };
    let is_setting = key.ends_with(b"-file") || key == b"tls-auth-clients";
    (has("pass") || has("auth") || has("secret")) && !is_setting
}

/// Secrets that both sides of a link use for authentication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkSecrets {
    /// Secrets for connections to other instances, which have to know one of them.
    pub given: Vec<Secret>,
    /// Secrets that are accepted from other instances; none if no authentication is required.
    pub taken: Vec<Secret>,
    /// Whether the source has to prove a secret, too.
    pub is_mutual: bool,
}
