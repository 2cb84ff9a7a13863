//! Snapshots of parts of a large object.

use crate::database::Database;
use crate::error::StoreError;
use crate::hash::hash_key;
use crate::tree::ReadScope;
use tandem_merge::{Object, PartEnd, VersionVector};

/// Bytes of local objects or elements that are copied at a time.
pub(super) const PART_BYTES: usize = if cfg!(test) { 300 } else { 256 << 10 };

/// A range of elements: start exclusive, end inclusive. `None` is unbounded.
pub(super) type PartRange<'a> = (Option<&'a PartEnd>, Option<&'a PartEnd>);

/// A snapshot of a range of an object's elements.
pub(super) struct Part {
    /// The elements; `None` if the key does not exist.
    pub(super) object: Option<Object>,
    /// The version vector of the snapshot.
    pub(super) vv: VersionVector,
    /// The last element of the range; `None` at the end of the object.
    pub(super) end: Option<PartEnd>,
}

/// Copies a part of an object, about `bytes_max` bytes.
pub(super) fn copy_part(
    database: &Database,
    key: &[u8],
    range: PartRange<'_>,
    bytes_max: usize,
) -> Result<Part, StoreError> {
    let hash = hash_key(key);
    let guard = database.cells.lock_key(hash, key)?;
    let vv = database.commit().history.vv.clone();
    let part = ReadScope::run(|scope| {
        let object = guard.stripe.at(scope, hash, guard.bucket?)?;
        Some(object.part(range, bytes_max, &guard.stripe.origins))
    })?;
    drop(guard);
    let (object, end) = match part {
        Some((part, end)) => (Some(part), end),
        None => (None, range.1.cloned()),
    };
    Ok(Part { object, vv, end })
}
