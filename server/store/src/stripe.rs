//! A stripe: the decoded objects under one lock, with one hash table per slice of the hash space.
//!
//! A stripe is both memtable and cache. An object stays in it from its first use until it is unloaded. A dirty object
//! differs from the tree. A void object stays as a tombstone while the tree has an older version.

mod changes;
mod dirty;
mod header;
mod large;
mod slices;
mod sweep;
#[cfg(test)]
mod tests;
mod unload;

pub(crate) use changes::Changes;
pub(crate) use header::Header;

use crate::background::free;
use crate::counts::Counts;
use crate::due::{Due, Missed};
use crate::flags;
use crate::hash::{SLICES, hash_key, slice_of, table_hash};
use crate::interests::{Interests, may_end_wait};
use crate::key_history::End;
use crate::loading::note_pinned;
use crate::prefetch::{TableHint, prefetch, prefetch_leaf};
use crate::record_info::RecordInfo;
use crate::tree::ReadScope;
use crate::unsaved::Unsaved;
use hashbrown::HashTable;
use slices::{Slice, Slices};
use smallvec::SmallVec;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use tandem_merge::stamp::ms_of;
use tandem_merge::{
    DecodeError, Dot, Effect, EffectReader, NEVER, Object, OriginIndex, Origins, Rivals, Sought,
    Stamp, Summary,
};

/// The index of an object in the hash table of its slice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Bucket(usize);

/// The objects of one range of hashes, with their counts and sizes.
#[derive(Debug)]
pub(crate) struct Stripe {
    slices: Slices,
    /// The current origin table, which is the same in all stripes of a database.
    pub(crate) origins: Arc<Origins>,
    /// Key counts of memory and tree together.
    pub(crate) counts: Counts,
    /// Keys that have left memory although they were due.
    pub(crate) missed: Missed,
    /// Hashes of keys that were found expired but are not removed yet. Clients do not count them.
    ended: HashSet<u64>,
    /// Hashes of keys whose garbage must stay until other members have confirmed it.
    leftovers: Vec<u64>,
    /// Clients that watch or wait for its keys.
    pub(crate) interests: Interests,
    /// The local origin, and the sequence after which no record was sent to another group. `None` if all records may
    /// have been sent.
    pub(crate) unsent: Option<(OriginIndex, u64)>,
    /// Hashes of resident keys whose state in the tree may list leaves, each with the element at which unloading
    /// continues.
    pub(crate) paged: BTreeMap<u64, usize>,
    /// One bit per slice, set if all its keys are in memory, so that a miss need not search the tree.
    whole: u64,
    /// Heap bytes of the objects in the tables.
    pub(crate) bytes: usize,
    /// The part of `bytes` that cannot be unloaded.
    pub(crate) unsaved: Unsaved,
}

/// Returns the flags that describe an object as the tree's version of its key.
fn tree_flags(object: &Object) -> u8 {
    let counts = Counts::of(object);
    let present = if counts.keys > 0 {
        flags::TREE_PRESENT
    } else {
        0
    };
    let expires = if counts.expires > 0 {
        flags::TREE_EXPIRES
    } else {
        0
    };
    present | expires
}

/// Marks a dirty object as handed to a checkpoint. Returns the change of the tree's counts.
pub(crate) fn begin_flush(object: &mut Object) -> Counts {
    let flags = object.flags();
    let mut grown = Counts::of(object);
    grown -= Counts {
        keys: i64::from(flags & flags::TREE_PRESENT != 0),
        expires: i64::from(flags & flags::TREE_EXPIRES != 0),
    };
    // A small object becomes unloadable at once, unless it is used again.
    let cooled = if object.heap_bytes() > LARGE_BYTES || object.has_many_pages() {
        0
    } else {
        flags::TOUCHED
    };
    let kept = flags & !(flags::DIRTY | cooled | flags::TREE_PRESENT | flags::TREE_EXPIRES);
    object.set_flags(kept | flags::FLUSHING | flags::IN_TREE | tree_flags(object));
    grown
}

/// Returns when the sweeper must check an object: now if it has garbage, otherwise at its next expiry.
#[inline]
fn next_look(summary: Summary) -> Stamp {
    if summary.has_leftovers {
        0
    } else {
        summary.next_end
    }
}

/// Returns [`next_look`] of an object. If that takes an unreadable page, the object is due now: the sweeper then
/// reports the page.
fn next_look_at(object: &Object) -> Stamp {
    ReadScope::run(|_| next_look(object.summary())).unwrap_or(0)
}

/// Returns when an object is due; `None` if that takes an unreadable page.
fn due_of(object: &Object) -> Option<Due> {
    ReadScope::run(|_| Due::of(object.summary())).ok()
}

/// Like [`next_look`], after an effect with this stamp. Returns [`NEVER`] if the agenda entry for the `former` expiry
/// is still pending and early enough.
#[inline]
fn next_look_after(
    summary: Summary,
    rest: &EffectReader<'_>,
    former: Stamp,
    stamp: Stamp,
) -> Stamp {
    // The content of a new key follows its type and its deadline, so only the last effect on a key can leave garbage.
    let next = if rest.has_more_on_key() {
        summary.next_end
    } else {
        next_look(summary)
    };
    // A repeated deadline is lower than the original, but in the same millisecond.
    if next != 0 && stamp < former && ms_of(former) <= ms_of(next) {
        NEVER
    } else {
        next
    }
}

fn rehash(object: &Object) -> u64 {
    table_hash(hash_key(object.key()))
}

/// Adds an object whose key is not in the slice.
#[inline]
fn insert_new(slice: &mut HashTable<Object>, hash: u64, object: Object) -> Bucket {
    if slice.len() == slice.capacity() {
        // Growing hashes every key again. This lets the cache misses overlap.
        for object in &*slice {
            prefetch(object.memory().0, KEY_PREFETCH_BYTES);
        }
    }
    Bucket(
        slice
            .insert_unique(table_hash(hash), object, rehash)
            .bucket_index(),
    )
}

/// Bytes at the beginning of an object that usually include its key.
const KEY_PREFETCH_BYTES: usize = 128;

/// Minimum number of objects in a table for which a prefetch hint is kept.
const HINTED_MIN: usize = 8;

/// Number of objects that are prefetched under one lock of the stripe.
pub(crate) const WARMED: usize = 128;

/// Whether another group may know of an object, given the value of [`Stripe::unsent`].
#[inline]
fn is_known(object: &Object, unsent: Option<(OriginIndex, u64)>) -> bool {
    unsent.is_some_and(|(origin, sequence)| !object.is_created_after(origin, sequence))
}

/// Size above which an object is unloaded later, since reading and writing it takes long.
pub(crate) const LARGE_BYTES: usize = if cfg!(test) { 100_000 } else { 1 << 20 };

/// Size of an object above which a background thread frees it.
const FREED_INLINE_MAX: usize = 256 << 10;

impl Stripe {
    /// Creates an empty stripe. `whole` means that the tree is empty, too.
    pub(crate) fn new(origins: Arc<Origins>, whole: bool) -> Self {
        Self {
            slices: Slices::default(),
            origins,
            counts: Counts::default(),
            missed: Missed::default(),
            ended: HashSet::new(),
            interests: Interests::default(),
            leftovers: Vec::new(),
            unsent: None,
            paged: BTreeMap::new(),
            whole: if whole { u64::MAX } else { 0 },
            bytes: 0,
            unsaved: Unsaved::default(),
        }
    }

    /// Returns the table for a hash, if its slice is allocated.
    #[inline]
    fn table(&self, hash: u64) -> Option<&HashTable<Object>> {
        Some(&self.slices.get(slice_of(hash))?.table)
    }

    /// Returns the object of a key, if it is in memory.
    #[inline]
    pub(crate) fn find<'s>(
        &'s self,
        _: &'s ReadScope,
        hash: u64,
        key: &[u8],
    ) -> Option<&'s Object> {
        self.get(hash, key)
    }

    #[inline]
    fn get(&self, hash: u64, key: &[u8]) -> Option<&Object> {
        self.table(hash)?
            .find(table_hash(hash), |object| object.key() == key)
    }

    #[inline]
    fn get_mut(&mut self, hash: u64, key: &[u8]) -> Option<&mut Object> {
        let table = &mut self.slices.get_mut(slice_of(hash))?.table;
        table.find_mut(table_hash(hash), |object| object.key() == key)
    }

    /// Returns the bucket of a key, if it is in memory. Any change of the stripe invalidates it.
    #[inline]
    pub(crate) fn bucket(&self, hash: u64, key: &[u8]) -> Option<Bucket> {
        self.table(hash)?
            .find_bucket_index(table_hash(hash), |object| object.key() == key)
            .map(Bucket)
    }

    /// Returns the key with this hash, if it is in memory.
    pub(crate) fn key_of(&self, hash: u64) -> Option<&[u8]> {
        let has_it = |object: &Object| crate::hash::hash_key(object.key()) == hash;
        let found = self.table(hash)?.find(table_hash(hash), has_it);
        found.map(Object::key)
    }

    /// Returns the object in a bucket that [`Stripe::bucket`] or [`Stripe::apply`] returned for this hash.
    #[inline]
    pub(crate) fn at<'s>(
        &'s self,
        _: &'s ReadScope,
        hash: u64,
        bucket: Bucket,
    ) -> Option<&'s Object> {
        self.table(hash)?.get_bucket(bucket.0)
    }

    /// Prefetches the `sought` elements of the object that probably has this hash, and returns its address and size.
    /// `hint` is told whether the table is large.
    #[inline]
    pub(crate) fn prefetch<'h, 'w>(
        &self,
        hash: u64,
        sought: impl Iterator<Item = Sought<'w>>,
        hint: impl FnOnce(bool) -> Option<&'h TableHint>,
    ) -> Option<(*const u8, usize)> {
        let table = self.table(hash)?;
        let object = match hint(table.len() >= HINTED_MIN) {
            Some(hint) => hint.look(table, table_hash(hash))?,
            None => table.iter_hash(table_hash(hash)).next()?,
        };
        for (before, sought) in sought.enumerate() {
            prefetch_leaf(object.element_memory(sought, before));
        }
        Some(object.memory())
    }

    /// Applies one effect to the object in `bucket`, or creates the object, and updates counts, sizes and flags. A void
    /// object is removed unless the tree needs a tombstone. Returns the new bucket.
    ///
    /// Also applies the effects in `rest` that are [like it](Object::apply_like) or [build](Object::build) the key with
    /// it, and updates only once.
    #[expect(
        clippy::too_many_arguments,
        reason = "the hot path borrows everything one by one"
    )]
    #[inline]
    pub(crate) fn apply(
        &mut self,
        scope: &ReadScope,
        hash: u64,
        key: &[u8],
        bucket: Option<Bucket>,
        effect: &Effect<'_>,
        rest: &mut EffectReader<'_>,
        RecordInfo {
            dot,
            stamp,
            context,
        }: RecordInfo<'_>,
    ) -> Result<(Option<Bucket>, Rivals), DecodeError> {
        if !self.interests.is_empty() && !effect.is_silent() {
            let is_seen = effect.writes_content() || self.is_shown(scope, hash, key, stamp);
            self.interests
                .changed((hash, key), may_end_wait(effect), is_seen);
            self.interests.fields.note(hash, effect, rest);
        }
        let at = slice_of(hash);
        let origins = &self.origins;
        if let Some(bucket) = bucket
            && let Some(Slice { table: slice, .. }) = self.slices.get_mut(at)
            && let Some(object) = slice.get_bucket_mut(bucket.0)
        {
            let (had, before, flags) = (object.summary(), object.heap_bytes(), object.flags());
            let is_known = is_known(object, self.unsent);
            if (before > FREED_INLINE_MAX || object.has_many_pages())
                && object.goes_whole(effect, context)
            {
                free(std::mem::replace(object, Object::new(key)));
            }
            if flags & flags::FLUSHING != 0 {
                self.unsaved.copied += object.copied_bytes(effect);
            }
            let mut rivals = Rivals::Absent;
            if !had.has_content
                && object.is_void()
                && let Some(built) = Object::build(effect, rest, (dot, stamp), origins)
            {
                *object = built;
            } else {
                rivals = object.apply(effect, dot, stamp, context, origins)?;
                // What a checkpoint's snapshot costs is measured effect by effect.
                if flags & flags::FLUSHING == 0 {
                    rivals |= object.apply_like(effect, rest, (dot, stamp, context), origins);
                }
            }
            let (has, after) = (object.summary(), object.heap_bytes());
            self.unsaved.change(flags, before, after);
            if flags & flags::LOADED != 0 {
                note_pinned(after);
            }
            let known = if is_known { flags::KNOWN } else { 0 };
            object.set_flags((flags & !flags::LOADED) | known | flags::DIRTY | flags::TOUCHED);
            self.counts += has.into();
            self.counts -= had.into();
            self.bytes = self.bytes + after - before;
            if !has.has_content {
                self.interests.ends.note(hash, End::Removed);
            }
            let mut next = next_look_after(has, rest, had.next_end, stamp);
            let is_gone = !has.has_content
                && object.is_void()
                && flags & (flags::IN_TREE | flags::FLUSHING) == 0;
            if is_gone {
                self.bytes -= after;
                self.unsaved.drop_created(after);
                if let Ok(slot) = slice.get_bucket_entry(bucket.0) {
                    slot.remove();
                }
            }
            if !self.ended.is_empty() && self.ended.remove(&hash) {
                // The key counts again, until the sweeper has rechecked its expiry.
                next = 0;
            }
            if is_gone {
                return Ok((None, Rivals::Absent));
            }
            if flags & flags::DIRTY == 0 {
                self.slices.note_change(hash, Due::of(had));
            }
            self.enter(next, hash);
            return Ok((Some(bucket), rivals));
        }
        let mut object = match Object::build(effect, rest, (dot, stamp), origins) {
            Some(built) => built,
            None => Object::create(key, effect, dot, stamp, context, origins)?,
        };
        if object.is_void() {
            return Ok((None, Rivals::Absent));
        }
        let (has, bytes) = (object.summary(), object.heap_bytes());
        object.set_flags(flags::DIRTY | flags::TOUCHED);
        self.counts += has.into();
        self.bytes += bytes;
        self.unsaved.create(bytes);
        let next = next_look_after(has, rest, 0, stamp);
        let bucket = insert_new(self.slices.table_for(at), hash, object);
        self.slices.note_change(hash, Due::NEVER);
        self.enter(next, hash);
        Ok((Some(bucket), Rivals::Absent))
    }

    /// Whether a key that is in memory is visible to clients.
    pub(crate) fn is_shown(&self, scope: &ReadScope, hash: u64, key: &[u8], now: Stamp) -> bool {
        let object = self.find(scope, hash, key);
        object.is_some_and(|object| object.kind(now, &self.origins).is_some())
    }

    /// Returns the counts without the keys that are known to be expired.
    pub(crate) fn shown(&self) -> Counts {
        let ended = self.ended.len() as i64;
        Counts {
            keys: self.counts.keys - ended,
            expires: self.counts.expires - ended,
        }
    }

    /// Whether the key of an object was never sent to another group.
    pub(crate) fn is_only_here(&self, object: &Object) -> bool {
        self.unsent.is_some()
            && object.flags() & flags::KNOWN == 0
            && !is_known(object, self.unsent)
    }

    /// Drops the dead contributions of a resident key for which `gone(origin, last removal)` is true. Returns whether
    /// it dropped any.
    pub(crate) fn drop_dead(
        &mut self,
        _: &ReadScope,
        hash: u64,
        key: &[u8],
        gone: &dyn Fn(OriginIndex, Dot) -> bool,
    ) -> bool {
        let Some(Slice { table, agenda, .. }) = self.slices.schedule(slice_of(hash)) else {
            return false;
        };
        let Ok(mut slot) = table.find_entry(table_hash(hash), |object| object.key() == key) else {
            return false;
        };
        let object = slot.get_mut();
        let (had, before, flags) = (Counts::of(object), object.heap_bytes(), object.flags());
        let former = Due::of(object.summary());
        if !object.drop_dead(gone) {
            return false;
        }
        let after = object.heap_bytes();
        self.unsaved.change(flags, before, after);
        object.set_flags((flags & !flags::LOADED) | flags::DIRTY);
        self.counts += Counts::of(object);
        self.counts -= had;
        self.bytes = self.bytes + after - before;
        if !object.has_dead() && !object.is_void() {
            // The object may be empty now, or may have an expiry.
            agenda.push(next_look(object.summary()), hash);
        }
        if object.is_void() && flags & (flags::IN_TREE | flags::FLUSHING) == 0 {
            self.bytes -= after;
            self.unsaved.drop_created(after);
            slot.remove();
            self.ended.remove(&hash);
        } else if flags & flags::DIRTY == 0 {
            self.slices.note_change(hash, former);
        }
        true
    }

    /// Inserts a dirty object whose key is not in memory.
    pub(crate) fn insert(&mut self, hash: u64, mut object: Object) {
        let bytes = object.heap_bytes();
        object.set_flags(flags::DIRTY | flags::TOUCHED);
        self.counts += Counts::of(&object);
        self.bytes += bytes;
        self.unsaved.create(bytes);
        self.add(hash, object);
        self.slices.note_change(hash, Due::NEVER);
    }

    /// Caches an object from the tree whose key is not in memory. The counts already include it.
    pub(crate) fn admit(&mut self, hash: u64, object: Object) -> Bucket {
        self.admit_as(hash, object, flags::LOADED)
    }

    /// Like [`admit`](Self::admit), with other flags in place of [`flags::LOADED`].
    pub(crate) fn admit_as(&mut self, hash: u64, mut object: Object, flags: u8) -> Bucket {
        let flags = flags | flags::IN_TREE | flags::TOUCHED | flags::KNOWN;
        object.set_flags(flags | tree_flags(&object));
        if object.has_pages() {
            self.paged.entry(hash).or_default();
        }
        self.bytes += object.heap_bytes();
        self.add(hash, object)
    }

    fn add(&mut self, hash: u64, object: Object) -> Bucket {
        let next = next_look_at(&object);
        let bucket = insert_new(self.slices.table_for(slice_of(hash)), hash, object);
        self.enter(next, hash);
        bucket
    }

    /// Whether memory has every key of a slice that the tree holds.
    #[inline]
    pub(crate) fn is_whole(&self, slice: usize) -> bool {
        self.whole & (1 << slice) != 0
    }

    /// Returns the slices that take memory, one bit each.
    pub(crate) fn occupied(&self) -> u64 {
        let paged = (0..SLICES).filter(|slice| self.paged_in(*slice).next().is_some());
        let numbers = self.slices.iter().map(|slice| slice.number).chain(paged);
        numbers.fold(0, |set, number| set | 1 << number)
    }

    /// Prefetches `count` objects of a slice, skipping the first `from`. Returns false at the end of the slice.
    pub(crate) fn warm(&self, slice: usize, from: usize, count: usize) -> bool {
        let objects: SmallVec<&Object, WARMED> =
            self.objects(slice).skip(from).take(count).collect();
        for object in &objects {
            let (address, bytes) = object.memory();
            prefetch(address, bytes);
        }
        let flags = objects.iter().map(|object| u64::from(object.flags()));
        std::hint::black_box(flags.sum::<u64>());
        objects.len() == count
    }

    /// Returns the heap size of the tables, agendas, changes and postponed keys, without the objects.
    pub(crate) fn table_bytes(&self) -> usize {
        self.slices.heap_bytes()
            + (self.leftovers.capacity() + 2 * self.ended.len()) * size_of::<u64>()
    }

    /// Iterates over the objects of one slice that are in memory.
    pub(crate) fn slice<'s>(
        &'s self,
        _: &'s ReadScope,
        slice: usize,
    ) -> impl Iterator<Item = &'s Object> {
        self.objects(slice)
    }

    fn objects(&self, slice: usize) -> impl Iterator<Item = &Object> {
        self.slices
            .get(slice)
            .into_iter()
            .flat_map(|one| &one.table)
    }

    /// Like [`slice`](Self::slice), but mutable. The caller keeps the counts and sizes of the stripe up to date.
    pub(crate) fn slice_mut<'s>(
        &'s mut self,
        _: &'s ReadScope,
        slice: usize,
    ) -> impl Iterator<Item = &'s mut Object> {
        self.slices
            .get_mut(slice)
            .into_iter()
            .flat_map(|one| &mut one.table)
    }

    /// Empties the stripe for a flush, which also replaces the tree. Moves the tables to `emptied`, for the caller to
    /// free.
    pub(crate) fn clear(&mut self, emptied: &mut Vec<HashTable<Object>>) {
        self.whole = u64::MAX;
        self.interests.flushed();
        emptied.extend(std::mem::take(&mut self.slices).into_tables());
        self.counts = Counts::default();
        self.missed = Missed::default();
        self.ended = HashSet::new();
        self.leftovers = Vec::new();
        self.paged.clear();
        self.bytes = 0;
        self.unsaved = Unsaved::default();
    }
}
