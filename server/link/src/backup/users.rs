//! The users of a data set, as backups and archives store them in JSON.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Bytes that are usually text, such as an argument of `ACL SETUSER`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Word {
    /// Valid UTF-8.
    Text(String),
    /// Any other bytes.
    Binary(Vec<u8>),
}

impl Word {
    /// Chooses the form for these bytes.
    pub fn new(bytes: Vec<u8>) -> Self {
        match String::from_utf8(bytes) {
            Ok(text) => Self::Text(text),
            Err(error) => Self::Binary(error.into_bytes()),
        }
    }

    /// Returns the bytes.
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Text(text) => text.as_bytes(),
            Self::Binary(bytes) => bytes,
        }
    }
}

impl std::fmt::Debug for Word {
    /// Leaves out the content, which can be the hash of a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Word").finish_non_exhaustive()
    }
}

/// The rules that create each user, by name. They include the hashes of the passwords.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedUsers(BTreeMap<String, Vec<Word>>);

impl std::fmt::Debug for SavedUsers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl SavedUsers {
    /// Adds a user.
    pub fn insert(&mut self, name: String, rules: Vec<Vec<u8>>) {
        self.0
            .insert(name, rules.into_iter().map(Word::new).collect());
    }

    /// Replaces or removes a user.
    pub fn set(&mut self, name: &str, rules: Option<&[Word]>) {
        match rules {
            Some(rules) => self.0.insert(name.to_owned(), rules.to_vec()),
            None => self.0.remove(name),
        };
    }

    /// Whether there is no user.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `later` has all these users, with the same rules.
    pub fn remain_in(&self, later: &Self) -> bool {
        (self.0.iter()).all(|(name, rules)| later.0.get(name) == Some(rules))
    }

    /// Iterates over the names, each with its rules.
    pub fn entries(&self) -> impl Iterator<Item = (&str, Vec<&[u8]>)> {
        let all = self.0.iter();
        all.map(|(name, rules)| (name.as_str(), rules.iter().map(Word::as_bytes).collect()))
    }
}
