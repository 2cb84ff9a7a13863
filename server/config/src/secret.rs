//! Passwords, which are never printed.

pub use tandem_proto::Secret;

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
