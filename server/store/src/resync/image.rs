//! A snapshot of a range of one stripe, read while writes continue.
//!
//! Resident objects are copied and the tree's current version is pinned under the stripe lock. The tree is read
//! afterwards. It is up to date for all other keys, because a checkpoint keeps its objects in memory until the tree
//! shows them.
//!
//! A collection that is stored as pages, but is not large, is put together again without the lock. If a checkpoint has
//! removed one of its pages by then, it counts as large, and so is read later under the lock.

use crate::database::Database;
use crate::error::StoreError;
use crate::hash::{SLICES, SliceId, hash_key, slice_of, stripe_of};
use crate::prefetch::prefetch;
use crate::span::Span;
use crate::tree::{ReadScope, States, Stored, Tree, TreeError};
use std::sync::Arc;
use tandem_merge::{Object, VersionVector};

/// A slice is copied whole if it exceeds the wanted size by at most this factor.
const SLICE_PARTS: usize = 8;
/// Bytes of resident objects that [`visit_range`] copies at a time.
const IMAGE_BYTES: usize = 256 << 10;
/// Prefetch distance in objects.
const FETCHED_AHEAD: usize = 8;

/// Buffers that successive images reuse.
#[derive(Default)]
pub(super) struct Buffers {
    arena: Vec<u8>,
    spans: Vec<Span>,
}

/// A snapshot of a range of one stripe.
pub(super) struct Image {
    /// Last hash of the range, inclusive.
    pub(super) last: u64,
    /// The version vector of the snapshot.
    pub(super) vv: VersionVector,
    buffers: Buffers,
    /// Minimum size of a large object.
    large_bytes: usize,
    /// Bytes of the objects that were in memory.
    copied: usize,
    tree: Arc<Tree>,
    stored: Option<Box<dyn Iterator<Item = Result<Stored, TreeError>> + Send>>,
}

/// Returns the last hash of a range that begins at `first` and spans up to `slices` slices of its stripe.
pub(super) fn range_end(first: u64, slices: usize) -> u64 {
    let mut id = SliceId::of(first);
    id.slice = (id.slice + slices.max(1) - 1).min(SLICES - 1);
    id.last()
}

impl Image {
    /// Takes a snapshot of the hashes `first..=last`, which are in one stripe. The range ends earlier once about
    /// `bytes_max` of resident objects are copied.
    pub(super) fn take(
        database: &Database,
        first: u64,
        last: u64,
        bytes_max: usize,
        mut buffers: Buffers,
    ) -> Result<Self, TreeError> {
        buffers.arena.clear();
        buffers.spans.clear();
        let at = stripe_of(first);
        database.cells.warm(SliceId::of(first));
        let stripe = database.cells.lock_stripe(at);
        let mut image = Self {
            last,
            vv: database.commit().history.vv.clone(),
            buffers,
            large_bytes: database.options.large_bytes,
            copied: 0,
            tree: database.cells.tree(),
            stored: None,
        };
        ReadScope::run(|scope| {
            for slice in slice_of(first)..=slice_of(last) {
                let id = SliceId { stripe: at, slice };
                let (begin, end) = (id.first(), id.last());
                let objects: Vec<&Object> = stripe.slice(scope, slice).collect();
                let bytes: usize = objects.iter().map(|it| image.size_of(it)).sum();
                if begin < first || last < end || bytes > SLICE_PARTS * bytes_max {
                    if !image.copy_part(&objects, first, last, bytes_max) {
                        break;
                    }
                    continue;
                }
                image.copy_all(&objects);
                if image.copied >= bytes_max {
                    image.last = end;
                    break;
                }
            }
        })?;
        let tree = &image.tree;
        let last = slice_of(image.last);
        let is_resident = (slice_of(first)..=last).all(|slice| stripe.is_whole(slice));
        if !tree.is_empty() && !is_resident {
            image.stored = Some(Box::new(tree.scan(first, image.last)));
        }
        drop(stripe);
        let Buffers { arena, spans } = &mut image.buffers;
        spans.sort_unstable_by(|a, b| {
            a.hash
                .cmp(&b.hash)
                .then_with(|| a.key(arena).cmp(b.key(arena)))
        });
        Ok(image)
    }

    pub(super) fn copied(&self) -> usize {
        self.copied
    }

    /// Returns the size of an object as far as this image shows it.
    fn size_of(&self, object: &Object) -> usize {
        if object.is_large(self.large_bytes) {
            object.heap_bytes()
        } else {
            object.whole_bytes()
        }
    }

    /// Copies all objects of a slice. They are sorted after the stripe is unlocked.
    fn copy_all(&mut self, objects: &[&Object]) {
        for (at, object) in objects.iter().enumerate() {
            if let Some(soon) = objects.get(at + FETCHED_AHEAD) {
                let (address, bytes) = soon.memory();
                prefetch(address, bytes);
            }
            self.copy(hash_key(object.key()), object);
        }
    }

    /// Copies the objects of a slice that are in the range, in order. Returns false if the image is full, and then ends
    /// it before the next object.
    fn copy_part(&mut self, objects: &[&Object], first: u64, last: u64, bytes_max: usize) -> bool {
        let mut order: Vec<(u64, &Object)> = objects
            .iter()
            .map(|object| (hash_key(object.key()), *object))
            .filter(|(hash, _)| (first..=last).contains(hash))
            .collect();
        order.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| a.1.key().cmp(b.1.key())));
        for (hash, object) in &order {
            let begun = self.buffers.spans.last().map(|span| span.hash);
            if self.copied >= bytes_max && begun != Some(*hash) {
                self.last = hash - 1;
                return false;
            }
            self.copy(*hash, object);
        }
        true
    }

    fn copy(&mut self, hash: u64, object: &Object) {
        let Buffers { arena, spans } = &mut self.buffers;
        let span = Span::copy(hash, object, self.large_bytes, true, arena);
        self.copied += span.bytes();
        if span.paged.is_some() && !object.is_large(self.large_bytes) {
            self.copied += object.whole_bytes();
        }
        spans.push(span);
    }

    /// Calls `each` with hash, key and encoded state in order of (hash, key), until it returns false. The state of a
    /// large object is `None`. Returns the buffers for reuse.
    pub(super) fn visit(
        self,
        each: impl FnMut(u64, &[u8], Option<&[u8]>) -> Result<bool, StoreError>,
    ) -> Result<Buffers, StoreError> {
        let Self {
            mut buffers,
            stored,
            tree,
            large_bytes,
            ..
        } = self;
        let states = States {
            tree: &tree,
            large_bytes,
        };
        visit(&buffers, stored.into_iter().flatten(), states, each)?;
        buffers.spans.clear();
        Ok(buffers)
    }
}

/// Calls `each` with the keys and states in a range of one stripe, until it returns false. The range is read in several
/// images, so it is not one snapshot.
pub(super) fn visit_range(
    database: &Database,
    mut first: u64,
    last: u64,
    mut each: impl FnMut(&[u8], Option<&[u8]>) -> bool,
) -> Result<(), StoreError> {
    let mut wants_more = true;
    loop {
        let image = Image::take(database, first, last, IMAGE_BYTES, Buffers::default())?;
        let reached = image.last;
        image.visit(|_, key, state| {
            wants_more = each(key, state);
            Ok(wants_more)
        })?;
        if reached >= last || !wants_more {
            return Ok(());
        }
        first = reached + 1;
    }
}

fn visit(
    Buffers { arena, spans }: &Buffers,
    mut stored: impl Iterator<Item = Result<Stored, TreeError>>,
    states: States<'_>,
    mut each: impl FnMut(u64, &[u8], Option<&[u8]>) -> Result<bool, StoreError>,
) -> Result<(), StoreError> {
    let mut cold = stored.next().transpose()?;
    for span in spans {
        let key = span.key(arena);
        while let Some(older) = &cold
            && (older.hash, older.key()) < (span.hash, key)
        {
            if !each(older.hash, older.key(), states.of_row(older).as_deref())? {
                return Ok(());
            }
            cold = stored.next().transpose()?;
        }
        if cold
            .as_ref()
            .is_some_and(|older| older.hash == span.hash && older.key() == key)
        {
            cold = stored.next().transpose()?;
        }
        let joined = span.paged.as_ref().and_then(|it| states.of_object(it));
        let state = joined.as_deref().or(span.state(arena));
        if (state.is_some() || span.paged.is_some()) && !each(span.hash, key, state)? {
            return Ok(());
        }
    }
    while let Some(older) = cold {
        if !each(older.hash, older.key(), states.of_row(&older).as_deref())? {
            return Ok(());
        }
        cold = stored.next().transpose()?;
    }
    Ok(())
}
