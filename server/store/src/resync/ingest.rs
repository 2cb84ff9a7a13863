//! The thread that writes chunks into sorted runs that revise the side tree. Large objects follow after those.

use super::large::LargeObjects;
use super::packed::is_later;
use super::room;
use super::scanned::{ScannedObjects, check_order};
use super::side::Side;
use super::source::Chunk;
use crate::background::lower_priority;
use crate::counts::{Counts, TreeContents};
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::tree::{IndexEdits, OldRoots, Revision, Sink, Tree};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use tandem_merge::{Object, is_unordered};

/// Capacity of the thread's queue.
const WAITING_CHUNKS: usize = 2;

enum Job {
    Chunk {
        chunk: Chunk,
        packed: Vec<u8>,
        map: Arc<OriginMap>,
    },
    /// Replies once all earlier chunks are stored.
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
    pub(super) fn begin(database: &Arc<Database>, tree: &Arc<Tree>) -> Result<Self, StoreError> {
        let (jobs, waiting) = sync_channel(WAITING_CHUNKS);
        let (database, tree) = (Arc::clone(database), Arc::clone(tree));
        let name = format!("tandem-resync{}", database.number);
        let thread = std::thread::Builder::new()
            .name(name)
            .spawn(move || {
                lower_priority();
                run(&database, &tree, &waiting)
            })
            .map_err(StoreError::io("start the resync thread"))?;
        Ok(Self { jobs, thread })
    }

    /// Queues a chunk, and blocks while the queue is full. Returns false if the thread has failed; [`end`](Self::end)
    /// returns its error.
    pub(super) fn chunk(&self, chunk: Chunk, packed: Vec<u8>, map: Arc<OriginMap>) -> bool {
        self.jobs.send(Job::Chunk { chunk, packed, map }).is_ok()
    }

    /// Waits until all queued chunks are stored.
    pub(super) fn settle(&self) {
        let (stored, settled) = sync_channel(1);
        // If the thread has failed, `end` returns its error.
        let _has_ended = self.jobs.send(Job::Settle(stored)).is_err() || settled.recv().is_err();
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

struct Writing<'d> {
    database: &'d Database,
    /// First hash of the next chunk; `None` after the last one.
    next: Option<u64>,
    counts: Counts,
    counted: bool,
    state: Vec<u8>,
    index: IndexEdits<'d>,
}

fn run(database: &Database, tree: &Arc<Tree>, waiting: &Receiver<Job>) -> Result<Side, StoreError> {
    let mut writing = Writing {
        database,
        next: Some(0),
        counts: Counts::default(),
        counted: false,
        state: Vec::new(),
        index: IndexEdits::new(tree),
    };
    let early = || StoreError::from(ResyncError::EndedEarly);
    // Each attempt adds a run.
    room::compact(database, tree)?;
    let mut roots = OldRoots::new(tree);
    // Reading a damaged page would mark the new tree as well.
    let large_bytes = database
        .damage()
        .is_none()
        .then_some(database.options.large_bytes);
    let mut revision = Revision::new(tree, &mut roots, large_bytes);
    let mut is_interrupted = false;
    while writing.next.is_some() && !is_interrupted {
        tree.ingest(|_, sink| {
            sink.compress();
            while writing.next.is_some() && !is_interrupted && !revision.is_run_full() {
                match waiting.recv() {
                    Ok(Job::Chunk { chunk, packed, map }) => {
                        room::check_growth(database, tree, packed.len())?;
                        writing.chunk(&mut revision, sink, &chunk, &packed, &map)?;
                    }
                    Ok(Job::Settle(stored)) => drop(stored.send(())),
                    // The run so far is kept for the next attempt.
                    Ok(Job::End) | Err(_) => is_interrupted = true,
                }
            }
            if writing.next.is_none() {
                // The side reads the state of the index from the tree.
                writing.index.write(sink)?;
            }
            Ok::<_, StoreError>(revision.end_run(sink)?)
        })?;
    }
    if is_interrupted {
        return Err(early());
    }
    roots.settle_dangling(tree)?;
    let contents = TreeContents {
        counts: writing.counts,
        has_counters: writing.counted,
    };
    let side = Side::new(Arc::clone(tree), contents, database.options.large_bytes);
    let mut large = LargeObjects::new(database, side, roots);
    loop {
        match waiting.recv() {
            Ok(Job::Chunk { packed, map, .. }) => large.chunk(&packed, &map)?,
            Ok(Job::Settle(stored)) => drop(stored.send(())),
            Ok(Job::End) => return large.end(),
            Err(_) => return large.save().and(Err(early())),
        }
    }
}

impl Writing<'_> {
    fn chunk(
        &mut self,
        revision: &mut Revision<'_>,
        sink: &mut Sink<'_>,
        chunk: &Chunk,
        packed: &[u8],
        map: &OriginMap,
    ) -> Result<(), StoreError> {
        check_order(&mut self.next, chunk)?;
        revision.begin_range(chunk.first, chunk.last)?;
        let is_same_table = map.is_identity();
        // The map was built with this table, so it has the origins of both sides.
        let origins = self.database.commit().history.origins.clone();
        let mut objects = ScannedObjects::new(chunk, packed);
        while let Some(scanned) = objects.next_object()? {
            if is_later(scanned.state) {
                continue;
            }
            let object = scanned.decode(map, &origins)?;
            let is_verbatim = is_same_table && !is_unordered(scanned.state);
            let state = is_verbatim.then_some(scanned.state);
            self.put(revision, sink, scanned.hash, &object, state)?;
        }
        revision.end_range(sink)?;
        if revision.has_lost_pages() {
            return Err(ResyncError::LostPages.into());
        }
        Ok(())
    }

    /// Writes an object to the run. Encodes it unless `state` is given.
    fn put(
        &mut self,
        revision: &mut Revision<'_>,
        sink: &mut Sink<'_>,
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
        revision.put(sink, hash, object.key(), state)?;
        self.index.add_if_room(hash, object, state.len());
        self.counts += Counts::of(object);
        self.counted |= object.has_contributions();
        Ok(())
    }
}
