//! The digests of single keys, computed without a lock while writes continue.

use super::image::{Buffers, Image};
use super::source::scan_end;
use crate::database::{Database, digest_object};
use crate::error::StoreError;
use crate::tree::ReadScope;
use tandem_merge::{Object, Stamp};

/// Size of the objects that one step reads.
const STEP_BYTES: usize = 256 << 10;

/// Calls `each` with the hash and the digest of the visible keys from the hash `first` on, and returns the last hash
/// that it has covered, which is at most `last`.
///
/// The digest of a large collection is `None` if its pages could not be read, as happens when a write replaces them.
pub fn digest_keys(
    database: &Database,
    (first, last): (u64, u64),
    now: Stamp,
    mut each: impl FnMut(u64, Option<u128>),
) -> Result<u64, StoreError> {
    let end = last.min(scan_end(database, first, STEP_BYTES));
    let image = Image::take(database, first, end, STEP_BYTES, Buffers::default())?;
    let (origins, last) = (database.commit().history.origins.clone(), image.last);
    image.visit(|hash, key, state| {
        let object = if let Some(state) = state {
            Some(Object::decode(key, state, &Some)?)
        } else {
            let guard = database.cells.lock_key(hash, key)?;
            ReadScope::run(|scope| guard.stripe.at(scope, hash, guard.bucket?).cloned())?
        };
        match ReadScope::run(|_| digest_object(object.as_ref()?, now, &origins)) {
            Ok(None) => {}
            digest => each(hash, digest.ok().flatten()),
        }
        Ok(true)
    })?;
    Ok(last)
}
