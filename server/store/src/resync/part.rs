//! Copies of parts of a large object, each as of one moment.

use crate::database::Database;
use crate::error::StoreError;
use crate::hash::hash_key;
use crate::tree::check_read;
use tandem_merge::{Object, PartEnd, VersionVector};

/// From behind one end up to another.
type Range<'a> = (Option<&'a PartEnd>, Option<&'a PartEnd>);

/// A part as of one moment.
pub(super) struct Part {
    /// The elements; `None`: there is no such object.
    pub(super) object: Option<Object>,
    /// The version vector of the snapshot.
    pub(super) vv: VersionVector,
    /// Where it ends.
    pub(super) end: Option<PartEnd>,
}

/// Copies a part of an object, about `bytes_max` bytes.
pub(super) fn copy_part(
    database: &Database,
    key: &[u8],
    range: Range<'_>,
    bytes_max: usize,
) -> Result<Part, StoreError> {
    let hash = hash_key(key);
    let (shard, place, _) = database.cells.lock_key(hash, key)?;
    let vv = database.commit().history.vv.clone();
    let object = place.and_then(|place| shard.at(hash, place));
    let part = object.map(|object| object.part(range, bytes_max, &shard.origins));
    drop(shard);
    check_read()?;
    let (object, end) = match part {
        Some((part, end)) => (Some(part), end),
        None => (None, range.1.cloned()),
    };
    Ok(Part { object, vv, end })
}
