//! Copies of the local objects that a merge compares with those of the source.

use tandem_merge::VersionVector;

use super::image::{Buffers, Image};
use super::packed::{PackedObjects, is_later, pack_later, pack_object};
use super::part::PART_BYTES;
use crate::database::Database;
use crate::error::StoreError;
use crate::scan_step::ScanStep;

/// A local object. A large one has no state.
#[derive(Clone, Copy)]
pub(super) struct LocalObject<'a> {
    pub(super) hash: u64,
    pub(super) key: &'a [u8],
    pub(super) state: Option<&'a [u8]>,
}

/// A snapshot of the local objects in a range of hashes.
pub(super) struct LocalRange {
    /// The version vector of the snapshot.
    pub(super) vv: VersionVector,
    /// Last hash of the range, inclusive.
    pub(super) last: u64,
    hashes: Vec<u64>,
    packed: Vec<u8>,
}

impl LocalRange {
    /// Copies the objects from the hash `first` on. The range ends at `last`, or earlier if it gets too large.
    pub(super) fn read(database: &Database, first: u64, last: u64) -> Result<Self, StoreError> {
        Self::try_read(database, first, last).inspect_err(|error| {
            database.note_failed_scan(ScanStep::Range { first, last }, error);
        })
    }

    fn try_read(database: &Database, first: u64, last: u64) -> Result<Self, StoreError> {
        let mut image = Image::take(database, first, last, PART_BYTES, Buffers::default())?;
        let mut range = Self {
            vv: std::mem::take(&mut image.vv),
            last: image.last,
            hashes: Vec::new(),
            packed: Vec::new(),
        };
        let full = 2 * PART_BYTES + image.copied();
        image.visit(|hash, key, state| {
            if range.packed.len() >= full && range.hashes.last() != Some(&hash) {
                range.last = hash - 1;
                return Ok(false);
            }
            range.push(LocalObject { hash, key, state });
            Ok(true)
        })?;
        Ok(range)
    }

    fn push(&mut self, object: LocalObject<'_>) {
        self.hashes.push(object.hash);
        match object.state {
            Some(state) => pack_object(&mut self.packed, object.key, state),
            None => pack_later(&mut self.packed, object.key),
        }
    }

    /// Iterates over the objects in order of hash and key.
    pub(super) fn objects(&self) -> impl Iterator<Item = LocalObject<'_>> {
        let mut packed = PackedObjects::new(&self.packed);
        self.hashes.iter().map(move |&hash| {
            let next = packed.next_object().ok().flatten();
            let (key, state) = next.expect("each hash has an object");
            let state = (!is_later(state)).then_some(state);
            LocalObject { hash, key, state }
        })
    }

    /// Returns the snapshot with only the objects whose hashes are wanted.
    pub(super) fn filter(&self, is_wanted: impl Fn(u64) -> bool) -> Self {
        let mut kept = Self {
            vv: self.vv.clone(),
            last: self.last,
            hashes: Vec::new(),
            packed: Vec::new(),
        };
        for object in self.objects().filter(|it| is_wanted(it.hash)) {
            kept.push(object);
        }
        kept
    }

    /// Returns the size of the objects.
    pub(super) fn bytes(&self) -> usize {
        self.packed.len()
    }
}
