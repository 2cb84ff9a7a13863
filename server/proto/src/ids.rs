//! The types that identify groups, their primaries, their instances, shards and databases.
//!
//! Each has the text and the JSON of the plain value that it wraps.

use serde::{Deserialize, Serialize};
use std::borrow::Borrow;
use std::fmt;
use std::num::ParseIntError;
use std::ops::Deref;
use std::str::FromStr;

/// Orders the primaries of one group. Each promotion takes a higher epoch than all before it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Epoch(pub u64);

impl Epoch {
    /// The epoch of a group that has had no primary.
    pub const NONE: Self = Self(0);
    /// The epoch of the first primary.
    pub const FIRST: Self = Self(1);

    /// Returns the epoch of the next primary. The highest epoch has no successor, and stays.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl FromStr for Epoch {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

/// Identifies a group: a primary and its replicas.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ServerId(pub u32);

impl ServerId {
    /// Stands for an id that is unknown or not assigned. No group has it.
    pub const NONE: Self = Self(0);
}

impl FromStr for ServerId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

/// The number of a shard. A cluster that wants `n` shards numbers them from 0 to `n - 1`.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ShardId(pub u32);

impl ShardId {
    /// The shard that every cluster has, and that does the work that is needed only once.
    pub const FIRST: Self = Self(0);

    /// Iterates over the shards of a cluster that has `count` of them.
    pub fn all(count: u32) -> impl Iterator<Item = Self> {
        (0..count).map(Self)
    }

    /// Whether it is one of the first `count` shards.
    pub const fn is_among(self, count: u32) -> bool {
        self.0 < count
    }

    /// Returns its position in a list of all shards.
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

impl FromStr for ShardId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

/// The number under which a database or a partition is stored. Logs, links and directories use it. The number that a
/// client selects is a plain `u32`, which the numbering of the store maps to this one; they differ after `SWAPDB`.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StoredDatabase(pub u32);

impl StoredDatabase {
    /// Iterates over the selectable databases of a store that has `count` of them.
    pub fn all(count: u32) -> impl Iterator<Item = Self> {
        (0..count).map(Self)
    }

    /// Whether it is one of the first `count` databases.
    pub const fn is_among(self, count: u32) -> bool {
        self.0 < count
    }

    /// Returns the database that follows it.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns its position in a list of all databases.
    #[inline]
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

impl FromStr for StoredDatabase {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

/// Identifies the data directory of an instance. Unlike the instance's name, it changes if the volume is replaced.
/// It is empty while unknown.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct InstanceId(String);

impl InstanceId {
    /// Returns the id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<String> for InstanceId {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<&str> for InstanceId {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl Deref for InstanceId {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for InstanceId {
    fn borrow(&self) -> &str {
        &self.0
    }
}

macro_rules! format_as_inner {
    ($($name:ty),*) => {$(
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }
    )*};
}

format_as_inner!(Epoch, ServerId, ShardId, StoredDatabase, InstanceId);

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn ids_have_the_json_and_the_text_of_their_values() {
        let json = r#"{"7":{"a1":3}}"#;
        let read: BTreeMap<ServerId, BTreeMap<InstanceId, Epoch>> =
            serde_json::from_str(json).unwrap();
        assert_eq!(read[&ServerId(7)]["a1"], Epoch(3));
        assert_eq!(serde_json::to_string(&read).unwrap(), json);
        assert_eq!(format!("{read:?}"), r#"{7: {"a1": 3}}"#);
        assert_eq!(format!("{:>3}", Epoch(3).next()), "  4");
    }

    #[test]
    fn shards_and_databases_have_the_json_and_the_text_of_their_numbers() {
        let json = r#"{"2":{"256":1}}"#;
        let read: BTreeMap<ShardId, BTreeMap<StoredDatabase, ShardId>> =
            serde_json::from_str(json).unwrap();
        assert_eq!(read[&ShardId(2)][&StoredDatabase(256)], ShardId(1));
        assert_eq!(serde_json::to_string(&read).unwrap(), json);
        assert_eq!(format!("{read:?}"), "{2: {256: 1}}");
        assert_eq!(format!("{:<3}|", StoredDatabase(7)), "7  |");
    }
}
