//! Finds keys in the tables.

use super::{Change, Key};

/// Returns all keys, in the order of a new configuration file.
pub(crate) fn all() -> impl Iterator<Item = &'static Key> {
    super::network::KEYS
        .iter()
        .chain(super::storage::KEYS)
        .chain(super::access::KEYS)
        .chain(super::replication::KEYS)
        .chain(super::operation::KEYS)
        .chain(super::command_log::KEYS)
        .chain(super::process::KEYS)
        .chain(super::quorum::KEYS)
        .chain(super::eviction::KEYS)
        .chain(super::feed::KEYS)
        .chain(super::resources::KEYS)
}

/// Returns the primary name of a key with any of its names.
pub fn primary_name(key: &str) -> Option<&'static str> {
    find(&key.to_ascii_lowercase()).map(|key| key.name)
}

/// Whether `CONFIG SET` changes a key at once; false for unknown keys.
pub fn applies_live(key: &str) -> bool {
    find(&key.to_ascii_lowercase()).is_some_and(|key| key.change == Change::AtRunTime)
}

/// Finds a key by any of its names, in lower case.
pub(crate) fn find(name: &str) -> Option<&'static Key> {
    all().find(|key| key.spellings().any(|spelling| spelling == name))
}
