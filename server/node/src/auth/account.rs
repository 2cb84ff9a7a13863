//! A user with its name and source, and its stored form:
//!
//! ```text
//! id in decimal \n rule \n rule ...
//! ```

use std::sync::Arc;
use tandem_acl::{DefaultChannels, RuleError, User};

/// Where a user is defined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UserSource {
    Configuration,
    File,
    /// The system database. The random id distinguishes a user from a deleted one of the same name.
    Stored(u64),
}

/// A version of a user.
pub struct Account {
    pub name: String,
    pub user: User,
    pub source: UserSource,
    /// The stored form; empty for other sources.
    pub(super) encoded: Vec<u8>,
}

impl std::fmt::Debug for Account {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Account").field(&self.name).finish()
    }
}

impl Account {
    pub(super) fn new(name: &str, user: User, source: UserSource) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            user,
            source,
            encoded: Vec::new(),
        })
    }

    /// Splits the stored form into the id and the user.
    pub(super) fn parse(encoded: &[u8]) -> (u64, Result<User, RuleError>) {
        let mut lines = encoded.split(|byte| *byte == b'\n');
        let id = lines
            .next()
            .and_then(|id| str::from_utf8(id).ok()?.parse().ok());
        let channels = DefaultChannels::None;
        let user = User::new(channels).with_rules(lines, channels);
        (id.unwrap_or_default(), user)
    }

    /// Reads the stored form. A user with rules of a later version gets no permissions.
    pub(crate) fn decode(name: &str, encoded: &[u8]) -> Arc<Self> {
        let (id, user) = Self::parse(encoded);
        let user = user.unwrap_or_else(|error| {
            tracing::error!(
                user = name,
                rule = error.rule,
                "user disabled because of an unknown rule; upgrade this instance"
            );
            User::new(DefaultChannels::None)
        });
        Arc::new(Self {
            name: name.to_owned(),
            user,
            source: UserSource::Stored(id),
            encoded: encoded.to_vec(),
        })
    }
}
