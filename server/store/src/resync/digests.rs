//! The digests of single keys, computed without a lock while writes continue.

use super::image::{Buffers, Image};
use super::source::scan_end;
use crate::database::{Database, digest_object};
use crate::error::StoreError;
use crate::tree::ReadScope;
use tandem_merge::{Object, Origins, Stamp};

/// Size of the objects that one step reads.
const STEP_BYTES: usize = 256 << 10;

/// The content of a key, as far as a read of its range shows it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Content {
    /// An object of this size, with its digest unless clients cannot see it.
    Small { bytes: usize, digest: Option<u128> },
    /// A collection whose pages have to be read apart.
    Large,
}

/// Reads the digests of ranges of hashes, for audits and backups. Each sums them up in its own released form.
pub(super) struct DigestReader<'d> {
    database: &'d Database,
    /// The time that decides which keys have expired.
    now: Stamp,
    /// Size of the objects that one read covers, and of the resident ones that it copies under one lock.
    range_bytes: usize,
    image_bytes: usize,
    buffers: Buffers,
}

impl<'d> DigestReader<'d> {
    pub(super) fn new(
        database: &'d Database,
        now: Stamp,
        range_bytes: usize,
        image_bytes: usize,
    ) -> Self {
        Self {
            database,
            now,
            range_bytes,
            image_bytes,
            buffers: Buffers::default(),
        }
    }

    /// Calls `each` with the keys from the hash `first` on, until it returns false. Returns the last hash of the range
    /// that it has chosen, which is at most `last`.
    pub(super) fn read(
        &mut self,
        (first, last): (u64, u64),
        mut each: impl FnMut(u64, &[u8], Content, &Origins) -> Result<bool, StoreError>,
    ) -> Result<u64, StoreError> {
        let end = last.min(scan_end(self.database, first, self.range_bytes));
        let buffers = std::mem::take(&mut self.buffers);
        let image = Image::take(self.database, first, end, self.image_bytes, buffers)?;
        let origins = self.database.commit().history.origins.clone();
        let covered = image.last;
        self.buffers = image.visit(|hash, key, state| {
            let content = match state {
                Some(state) => Content::Small {
                    bytes: state.len(),
                    digest: digest_object(&Object::decode(key, state, &Some)?, self.now, &origins),
                },
                None => Content::Large,
            };
            each(hash, key, content, &origins)
        })?;
        Ok(covered)
    }
}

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
    let mut reader = DigestReader::new(database, now, STEP_BYTES, STEP_BYTES);
    reader.read((first, last), |hash, key, content, origins| {
        let digest = match content {
            Content::Small { digest, .. } => Ok(digest),
            Content::Large => {
                let guard = database.cells.lock_key(hash, key)?;
                let object =
                    ReadScope::run(|scope| guard.stripe.at(scope, hash, guard.bucket?).cloned())?;
                drop(guard);
                ReadScope::run(|_| digest_object(object.as_ref()?, now, origins))
            }
        };
        match digest {
            Ok(None) => {}
            digest => each(hash, digest.ok().flatten()),
        }
        Ok(true)
    })
}
