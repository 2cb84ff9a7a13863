//! The users of a data set, as backups and archives store them in JSON.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An argument of `ACL SETUSER`. A pattern of keys or channels can have any bytes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
enum Rule {
    Text(String),
    Binary(Vec<u8>),
}

impl Rule {
    fn new(bytes: Vec<u8>) -> Self {
        match String::from_utf8(bytes) {
            Ok(text) => Self::Text(text),
            Err(error) => Self::Binary(error.into_bytes()),
        }
    }

    fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Text(text) => text.as_bytes(),
            Self::Binary(bytes) => bytes,
        }
    }
}

/// The rules that create each user, by name. They include the hashes of the passwords.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedUsers(BTreeMap<String, Vec<Rule>>);

impl std::fmt::Debug for SavedUsers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl SavedUsers {
    /// Adds a user.
    pub fn insert(&mut self, name: String, rules: Vec<Vec<u8>>) {
        self.0
            .insert(name, rules.into_iter().map(Rule::new).collect());
    }

    /// Whether there is no user.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates over the names, each with its rules.
    pub fn entries(&self) -> impl Iterator<Item = (&str, Vec<&[u8]>)> {
        let all = self.0.iter();
        all.map(|(name, rules)| (name.as_str(), rules.iter().map(Rule::as_bytes).collect()))
    }
}
