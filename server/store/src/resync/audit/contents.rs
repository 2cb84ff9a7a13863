//! Digests of what clients can read. They do not depend on origin indexes, dead contributions or the layout of pages.

use crate::database::Database;
use crate::error::StoreError;
use crate::hash::hash_key;
use crate::resync::digests::{Content, DigestReader};
use crate::resync::part::{PartRange, copy_part};
use crate::tree::ReadScope;
use siphasher::sip::SipHasher13;
use std::collections::BTreeMap;
use std::hash::Hasher;
use tandem_merge::{Kind, Object, Origins, PartEnd, Stamp};

/// Bytes of resident objects that are copied under one lock.
const IMAGE_BYTES: usize = 64 << 10;
/// Size that a large collection counts in its range. It bounds their number in a step.
const LARGE_BYTES: usize = 16 << 10;

/// The digest of each visible key; `None` for a large collection.
pub(super) type Digests = BTreeMap<Vec<u8>, Option<u64>>;

/// The keys in a range of hashes.
#[derive(Debug, Default)]
pub(super) struct Keys {
    /// Last hash, inclusive.
    pub(super) last: u64,
    pub(super) digests: Digests,
    /// Size of the objects.
    pub(super) bytes: usize,
}

impl Keys {
    /// Reads the hashes `first..=last`, or ends earlier after about `bytes_max`.
    pub(super) fn read(
        database: &Database,
        (mut first, last): (u64, u64),
        now: Stamp,
        bytes_max: usize,
    ) -> Result<Self, StoreError> {
        let mut keys = Self::default();
        let mut reader = DigestReader::new(database, now, bytes_max, IMAGE_BYTES);
        loop {
            let mut previous = first;
            let mut stopped_after = None;
            let covered = reader.read((first, last), |hash, key, content, _| {
                if keys.bytes >= bytes_max && hash > previous {
                    stopped_after = Some(hash - 1);
                    return Ok(false);
                }
                previous = hash;
                keys.add(key, content);
                Ok(true)
            })?;
            keys.last = stopped_after.unwrap_or(covered);
            if keys.last >= last || keys.bytes >= bytes_max {
                return Ok(keys);
            }
            first = keys.last + 1;
        }
    }

    fn add(&mut self, key: &[u8], content: Content) {
        self.bytes += key.len();
        match content {
            Content::Small { bytes, digest } => {
                self.bytes += bytes;
                if let Some(digest) = digest {
                    self.digests.insert(key.to_vec(), Some(digest as u64));
                }
            }
            Content::Large => {
                self.bytes += LARGE_BYTES;
                self.digests.insert(key.to_vec(), None);
            }
        }
    }

    /// Returns the digests of `count` buckets.
    pub(super) fn sums(&self, count: usize) -> Vec<u64> {
        let mut sums = vec![0u64; count];
        for (key, digest) in &self.digests {
            let sum = &mut sums[bucket_of(key, count)];
            *sum = sum.wrapping_add(digest.unwrap_or_else(|| hash_key(key)));
        }
        sums
    }
}

pub(super) fn bucket_of(key: &[u8], count: usize) -> usize {
    (hash_key(key) % count as u64) as usize
}

/// A range of the elements of one key, including expired ones.
#[derive(Debug)]
pub(super) struct Elements {
    /// The last element of the range; `None` at the end of the object.
    pub(super) end: Option<PartEnd>,
    pub(super) digest: u64,
    pub(super) count: usize,
    pub(super) bytes: usize,
}

impl Elements {
    /// Reads a range, or ends earlier after about `bytes_max`. An absent key has no elements.
    pub(super) fn read(
        database: &Database,
        key: &[u8],
        range: PartRange<'_>,
        bytes_max: usize,
    ) -> Result<Self, StoreError> {
        let part = copy_part(database, key, range, bytes_max)?;
        let object = part.object.unwrap_or_default();
        let origins = database.commit().history.origins.clone();
        Ok(Self {
            end: part.end,
            digest: digest_part(&object, &origins),
            count: count_of(&object, &origins),
            bytes: object.heap_bytes(),
        })
    }
}

fn digest_part(part: &Object, origins: &Origins) -> u64 {
    let mut sum = part.deadline();
    for kind in Kind::ALL {
        // Only some forms of an object list a roster that is alone.
        if kind == Kind::FieldExpiry && !part.has_field_expiry() {
            continue;
        }
        let mut index = 0u64;
        part.for_each_element(kind, 0, origins, |name, value| {
            let mut hasher = SipHasher13::new();
            hasher.write_u8(kind as u8);
            // The name of a list element contains origin indexes.
            if kind == Kind::List {
                hasher.write_u64(index);
                index += 1;
            } else {
                hasher.write_u64(name.len() as u64);
                hasher.write(name);
            }
            hasher.write(value);
            sum = sum.wrapping_add(hasher.finish());
        });
    }
    sum
}

fn count_of(object: &Object, origins: &Origins) -> usize {
    let kinds = Kind::ALL.into_iter();
    kinds
        .map(|kind| object.element_count(kind, 0, origins))
        .sum()
}

/// Returns the number of elements of a key.
pub(super) fn count_elements(database: &Database, key: &[u8]) -> Result<usize, StoreError> {
    let hash = hash_key(key);
    let guard = database.cells.lock_key(hash, key)?;
    let count = ReadScope::run(|scope| {
        let object = guard.stripe.at(scope, hash, guard.bucket?)?;
        Some(count_of(object, &guard.stripe.origins))
    })?;
    Ok(count.unwrap_or(0))
}
