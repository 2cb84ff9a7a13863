//! The thread that merges chunks with the local objects of the same range, directly into one sorted run that revises the
//! side tree. Large objects follow after that run.

use super::image::{Buffers, Image};
use super::large::LargeObjects;
use super::packed::{PackedObjects, is_later};
use super::side::Side;
use super::source::Chunk;
use super::{Mode, room};
use crate::background::lower_priority;
use crate::counts::{Counts, TreeContents};
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::hash::{hash_key, stripe_of};
use crate::scan_step::ScanStep;
use crate::tree::{IndexEdits, OldRoots, Revision, Tree};
use std::cmp::Ordering;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use tandem_merge::overruled::{Found, compare_states};
use tandem_merge::{Object, Origins, VersionVector, is_unordered, merge_objects};

/// Capacity of the thread's queue.
const WAITING_CHUNKS: usize = 2;
/// Bytes of local objects that are merged at a time.
const OWN_BYTES: usize = if cfg!(test) { 300 } else { 256 << 10 };

enum Job {
    Chunk {
        chunk: Chunk,
        packed: Vec<u8>,
        map: Arc<OriginMap>,
    },
    /// Replies once all earlier chunks are merged.
    Settle(SyncSender<()>),
    /// The scan is complete.
    End,
}

/// A handle of the thread.
pub(super) struct Ingest {
    jobs: SyncSender<Job>,
    thread: JoinHandle<Result<Side, StoreError>>,
}

impl Ingest {
    pub(super) fn begin(
        database: &Arc<Database>,
        tree: &Arc<Tree>,
        mode: Mode,
    ) -> Result<Self, StoreError> {
        let (jobs, waiting) = sync_channel(WAITING_CHUNKS);
        let (database, tree) = (Arc::clone(database), Arc::clone(tree));
        let name = format!("tandem-resync{}", database.number);
        let thread = std::thread::Builder::new()
            .name(name)
            .spawn(move || {
                lower_priority();
                run(&database, &tree, mode, &waiting)
            })
            .map_err(StoreError::io("start the resync thread"))?;
        Ok(Self { jobs, thread })
    }

    /// Queues a chunk, and blocks while the queue is full. Returns false if the thread has failed; [`end`](Self::end)
    /// returns its error.
    pub(super) fn chunk(&self, chunk: Chunk, packed: Vec<u8>, map: Arc<OriginMap>) -> bool {
        self.jobs.send(Job::Chunk { chunk, packed, map }).is_ok()
    }

    /// Waits until all queued chunks are merged.
    pub(super) fn settle(&self) {
        let (merged, settled) = sync_channel(1);
        // If the thread has failed, `end` returns its error.
        let _has_ended = self.jobs.send(Job::Settle(merged)).is_err() || settled.recv().is_err();
    }

    /// Waits for the thread after the last chunk, and returns the new state.
    pub(super) fn end(self) -> Result<Side, StoreError> {
        // If the thread has already failed, joining it returns the error.
        drop(self.jobs.send(Job::End));
        drop(self.jobs);

        self.thread.join().map_err(|_| ResyncError::ThreadFailed)?
    }

    /// Stops the thread, and waits until it has written what it has received.
    pub(super) fn abandon(self) {
        drop(self.jobs);
        drop(self.thread.join());
    }
}

/// A local object. For a large one, `object` only has the key.
struct LocalObject {
    hash: u64,
    object: Object,
    is_large: bool,
}

/// A snapshot of the local objects in a range of hashes.
#[derive(Default)]
struct LocalRange {
    objects: Vec<LocalObject>,
    /// The version vector of the snapshot.
    vv: VersionVector,
    /// Last hash of the range, inclusive.
    end: u64,
}

/// A key whose local object is large. It is merged part by part after the run.
struct Postponed {
    key: Vec<u8>,
    theirs: Option<Object>,
    /// The version vector of the source's chunk.
    vv: VersionVector,
}

struct Merging<'d> {
    database: &'d Database,
    mode: Mode,
    /// First hash of the next chunk; `None` after the last one.
    next: Option<u64>,
    counts: Counts,
    counted: bool,
    state: Vec<u8>,
    large: Vec<Postponed>,
    index: IndexEdits<'d>,
}

fn run(
    database: &Database,
    tree: &Arc<Tree>,
    mode: Mode,
    waiting: &Receiver<Job>,
) -> Result<Side, StoreError> {
    let mut merging = Merging {
        database,
        mode,
        next: Some(0),
        counts: Counts::default(),
        counted: mode == Mode::Merge && database.cells.counted(),
        state: Vec::new(),
        large: Vec::new(),
        index: IndexEdits::new(tree),
    };
    let early = || StoreError::from(ResyncError::EndedEarly);
    // Each attempt adds a run.
    room::compact(database, tree)?;
    let mut roots = OldRoots::new(tree);
    tree.ingest(|_, sink| {
        let mut revision = Revision::new(tree, sink, &mut roots);
        while merging.next.is_some() {
            match waiting.recv() {
                Ok(Job::Chunk { chunk, packed, map }) => {
                    room::check_growth(database, tree, packed.len())?;
                    merging.chunk(&mut revision, &chunk, &packed, &map)?;
                }
                Ok(Job::Settle(merged)) => drop(merged.send(())),
                // The run so far is kept for the next attempt.
                Ok(Job::End) | Err(_) => return Ok(()),
            }
        }
        // The side reads the state of the index from the tree.
        merging.index.write(sink)?;
        Ok::<_, StoreError>(())
    })?;
    if merging.next.is_some() {
        return Err(early());
    }
    roots.settle_dangling(tree)?;
    let contents = TreeContents {
        counts: merging.counts,
        has_counters: merging.counted,
    };
    let side = Side::new(Arc::clone(tree), contents, database.options.large_bytes);
    let mut large = LargeObjects::new(database, mode, side, roots);
    for Postponed { key, theirs, vv } in merging.large {
        large.merge(&key, None, None, theirs.as_ref(), &vv)?;
    }
    loop {
        match waiting.recv() {
            Ok(Job::Chunk { chunk, packed, map }) => large.chunk(&chunk, &packed, &map)?,
            Ok(Job::Settle(merged)) => drop(merged.send(())),
            Ok(Job::End) => return large.end(),
            Err(_) => return large.save().and(Err(early())),
        }
    }
}

impl Merging<'_> {
    fn chunk(
        &mut self,
        revision: &mut Revision<'_, '_>,
        chunk: &Chunk,
        packed: &[u8],
        map: &OriginMap,
    ) -> Result<(), StoreError> {
        let (first, last) = (chunk.first, chunk.last);
        if self.next != Some(first) || last < first || stripe_of(first) != stripe_of(last) {
            return Err(ResyncError::ChunkOutOfOrder { first, last }.into());
        }
        self.next = last.checked_add(1);
        revision.begin_range(first, last)?;
        let vv = map.vector(chunk.vv.rows())?;
        let is_same_table = map.is_identity();
        // The map was built with this table, so it has the origins of both sides.
        let origins = self.database.commit().history.origins.clone();
        let mut theirs = SourceObjects {
            packed: PackedObjects::new(packed),
            map,
            origins: &origins,
            range: (first, last),
            before: None,
        };
        let mut their = theirs.next()?;
        let mut from = Some(first);
        while let Some(part) = from.filter(|from| *from <= last) {
            let LocalRange {
                objects: own,
                vv: own_vv,
                end,
            } = self.own(part, last).inspect_err(|error| {
                let step = ScanStep::Range { first: part, last };
                self.database.note_failed_scan(step, error);
            })?;
            let is_nothing = own_vv.is_empty();
            let mut own = own.into_iter().peekable();
            loop {
                let order = match (own.peek(), &their) {
                    (None, None) => break,
                    (Some(_), None) => Ordering::Less,
                    (None, Some(their)) if their.hash > end => break,
                    (None, Some(_)) => Ordering::Greater,
                    (Some(mine), Some(their)) => {
                        (mine.hash, mine.object.key()).cmp(&(their.hash, their.object.key()))
                    }
                };
                let mine = own.next_if(|_| order.is_le());
                let mut other = None;
                if order.is_ge() {
                    other = their.take();
                    their = theirs.next()?;
                }
                // The local object is merged later, with the parts of this one.
                if other.as_ref().is_some_and(|other| is_later(other.state)) {
                    continue;
                }
                if let Some(mine) = mine.as_ref().filter(|mine| mine.is_large) {
                    self.large.push(Postponed {
                        key: mine.object.key().to_vec(),
                        theirs: other.map(|other| other.object),
                        vv: vv.clone(),
                    });
                    continue;
                }
                // An empty receiver has nothing to merge.
                if let (Some(other), true) = (&other, is_nothing) {
                    let state =
                        (is_same_table && !is_unordered(other.state)).then_some(other.state);
                    self.put(revision, other.hash, &other.object, state)?;
                    continue;
                }
                let (mine, other) = (
                    mine.map(|mine| mine.object),
                    other.map(|other| other.object),
                );
                let mut found = Found::new(self.database.number);
                compare_states(
                    mine.as_ref(),
                    &own_vv,
                    other.as_ref(),
                    &vv,
                    &origins,
                    &mut found,
                );
                self.database.note_found(found);
                if let Some(object) = merge_objects(mine, &own_vv, other, &vv, &origins) {
                    self.put(revision, hash_key(object.key()), &object, None)?;
                }
            }
            from = end.checked_add(1);
        }
        Ok(revision.end_range()?)
    }

    /// Takes a snapshot of the local objects from `first` on. It ends at `last`, or earlier if it gets too large.
    fn own(&self, first: u64, last: u64) -> Result<LocalRange, StoreError> {
        if self.mode != Mode::Merge {
            return Ok(LocalRange {
                end: last,
                ..LocalRange::default()
            });
        }
        let mut image = Image::take(self.database, first, last, OWN_BYTES, Buffers::default())?;
        let (vv, mut end) = (std::mem::take(&mut image.vv), image.last);
        let (mut objects, mut bytes) = (Vec::<LocalObject>::new(), 0);
        let full = 2 * OWN_BYTES + image.copied();
        image.visit(|hash, key, state| {
            if bytes >= full && objects.last().is_some_and(|last| last.hash != hash) {
                end = hash - 1;
                return Ok(false);
            }
            let object = match state {
                Some(state) => Object::decode(key, state, &Some)?,
                None => Object::new(key),
            };
            bytes += key.len() + state.map_or(0, <[u8]>::len);
            objects.push(LocalObject {
                hash,
                object,
                is_large: state.is_none(),
            });
            Ok(true)
        })?;
        Ok(LocalRange { objects, vv, end })
    }

    /// Writes an object to the run. Encodes it unless `state` is given.
    fn put(
        &mut self,
        revision: &mut Revision<'_, '_>,
        hash: u64,
        object: &Object,
        state: Option<&[u8]>,
    ) -> Result<(), StoreError> {
        if object.is_void() {
            return Ok(());
        }
        if state.is_none() {
            self.state.clear();
            object.encode(&mut self.state);
        }
        let state = state.unwrap_or(&self.state);
        revision.put(hash, object.key(), state)?;
        self.index.add_if_room(hash, object, state.len());
        self.counts += Counts::of(object);
        self.counted |= object.has_contributions();
        Ok(())
    }
}

/// One of the source's objects, with its state as it was received.
struct SourceObject<'c> {
    hash: u64,
    object: Object,
    state: &'c [u8],
}

/// The source's objects of a chunk, in order.
struct SourceObjects<'c> {
    packed: PackedObjects<'c>,
    map: &'c OriginMap,
    origins: &'c Origins,
    range: (u64, u64),
    before: Option<(u64, &'c [u8])>,
}

impl<'c> SourceObjects<'c> {
    fn next(&mut self) -> Result<Option<SourceObject<'c>>, StoreError> {
        let Some((key, state)) = self.packed.next_object()? else {
            return Ok(None);
        };
        let hash = hash_key(key);
        let (first, last) = self.range;
        if hash < first || hash > last || self.before.is_some_and(|before| before >= (hash, key)) {
            return Err(ResyncError::Protocol("objects out of order").into());
        }
        self.before = Some((hash, key));
        let map = |index| self.map.get(index);
        let object = if is_later(state) {
            Object::new(key)
        } else if is_unordered(state) {
            Object::decode_unordered(key, state, &map, self.origins)?
        } else {
            Object::decode(key, state, &map)?
        };

        Ok(Some(SourceObject {
            hash,
            object,
            state,
        }))
    }
}
