//! Notification of what each record did to its keys, for the feed that Redis servers follow.

use crate::error::StoreError;
use crate::tree::ReadScope;
use tandem_merge::{Dot, Effect, Object, Origins};
use tandem_proto::StoredDatabase;

/// Receives the state of keys before and after each record, whichever instance wrote it. The affected stripes are locked
/// during a call, so the calls for one key are in the order of its records.
pub trait Observer: std::fmt::Debug + Send + Sync {
    /// Whether changes are wanted now. Nothing is copied while they are not.
    fn is_on(&self) -> bool;

    /// A record was applied to the database with this stored number.
    fn changed(&self, database: StoredDatabase, record: &Changes<'_>);

    /// The data has changed in an unknown way, because of a full resync or an error.
    fn lost_track(&self);
}

/// The changes of one record.
#[derive(Debug)]
pub struct Changes<'a> {
    /// Identifies the record.
    pub dot: Dot,
    /// Whether the record emptied the database. `keys` then has all that remain, as if they were new.
    pub is_flush: bool,
    /// The keys, each once.
    pub keys: Vec<Change<'a>>,
    /// The origin table for reading the objects.
    pub origins: &'a Origins,
}

/// The change of one key.
#[derive(Debug)]
pub struct Change<'a> {
    /// The key.
    pub key: &'a [u8],
    /// Its object before the record.
    pub before: Option<Object>,
    /// Its object after the record.
    pub after: Option<&'a Object>,
    /// The effects of the record on this key.
    pub effects: Vec<Effect<'a>>,
}

/// Runs `read`, which may read copies of objects without holding a lock.
///
/// # Errors
/// A leaf could not be read, for example because a checkpoint has removed it since the copy was taken. The caller must
/// discard all output of `read`.
pub fn read_copies<T>(read: impl FnOnce() -> T) -> Result<T, StoreError> {
    Ok(ReadScope::run_unlocked(|_| read())?)
}
