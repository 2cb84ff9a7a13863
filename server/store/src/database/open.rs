//! Opens a database: loads the tree of the manifest, and replays the log on top of it.

use super::begin::{Repair, begin, tree_numbers};
use super::replay::{OpenReport, Replay};
use super::upkeep::Upkeep;
use super::{Commit, Database, Options};
use crate::cells::Cells;
use crate::commit_point::CommitPoint;
use crate::disk::Disk;
use crate::error::StoreError;
use crate::log::{
    Frame, Known, Log, LogOptions, Recovered, SET_ASIDE_EXTENSION, SegmentHead, create, scan,
};
use crate::lsn::{AtomicLsn, Lsn};
use crate::manifest::Manifest;
use crate::remnant::Remnant;
use crate::sync_point::{SyncFile, SyncPoint};
use crate::tree::{Engine, Tree};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use tandem_lock::Mutex;
use tandem_merge::{Clock, History, Stamp, VersionVector};
use tandem_proto::StoredDatabase;

/// Returns a number above those of all trees.
fn next_number(trees: &[(u64, PathBuf)], current: &str) -> u64 {
    let current = tree_numbers(vec![PathBuf::from(current)]);
    let numbers = trees.iter().chain(&current).map(|(number, _)| *number);
    numbers.max().unwrap_or(1) + 1
}

/// Opens the remnant, if there is one. An older tree may be the last copy of lost data, and never counts as a remnant.
fn find_remnant(engine: &Engine, trees: &[(u64, PathBuf)], current: &str) -> Option<Remnant> {
    let first_newer = next_number(&[], current);
    let newer = trees.iter().filter(|(number, _)| *number >= first_newer);
    Remnant::find(engine, newer.map(|(_, path)| path))
}

/// Returns the directories of all trees except the current one and the remnant.
fn abandoned_trees(
    trees: Vec<(u64, PathBuf)>,
    current: &str,
    remnant: Option<&Remnant>,
) -> Vec<PathBuf> {
    let is_remnant = |path: &Path| remnant.is_some_and(|it| path.ends_with(it.tree.name()));
    let paths = trees.into_iter().map(|(_, path)| path);
    paths
        .filter(|path| !path.ends_with(current) && !is_remnant(path))
        .collect()
}

/// Removes the segments that were set aside. Errors are ignored, because the next start tries again.
fn remove_damaged_segments(disk: &dyn Disk, directory: &Path) {
    for path in disk.list(directory).unwrap_or_default() {
        if path.extension().is_some_and(|it| it == SET_ASIDE_EXTENSION) {
            drop(disk.remove(&path));
        }
    }
}

/// The trees of a directory with their numbers.
type Trees = Vec<(u64, PathBuf)>;

/// Returns whether a directory is empty, its sync point, and its trees.
fn survey(
    disk: &dyn Disk,
    directory: &Path,
    engine: &Engine,
) -> Result<(bool, SyncPoint, Trees), StoreError> {
    let files = (disk.list(directory)).map_err(StoreError::io("list a database"))?;
    let point = SyncPoint::load(disk, directory).map_err(StoreError::io("read the sync point"))?;
    let trees = (engine.list(disk, directory)).map_err(StoreError::io("list trees"))?;
    Ok((files.is_empty(), point, tree_numbers(trees)))
}

impl Database {
    /// Opens or creates database `number` in `directory`.
    pub fn open(
        number: StoredDatabase,
        directory: &Path,
        disk: &Arc<dyn Disk>,
        engine: &Engine,
        options: Options,
    ) -> Result<(Arc<Self>, OpenReport), StoreError> {
        Self::open_restored((number, directory, Lsn::ZERO), disk, engine, options)
    }

    /// Like [`open`](Self::open), for a log that was [restored](Self::restore) up to an LSN.
    pub(crate) fn open_restored(
        place: (StoredDatabase, &Path, Lsn),
        disk: &Arc<dyn Disk>,
        engine: &Engine,
        options: Options,
    ) -> Result<(Arc<Self>, OpenReport), StoreError> {
        let open = |options, damage| Self::recover(place, disk, engine, options, damage);
        match open(options.clone(), None) {
            // The replay needs a part of the tree that cannot be read.
            Err(StoreError::Tree(error)) if error.is_damage() => {
                open(options, Some(error.describe()))
            }
            Ok((database, report)) if report.unknown_keys > 0 && database.has_whole_log() => {
                let damage = database.damage();
                drop(database);
                open(options, damage)
            }
            opened => opened,
        }
    }

    /// Whether the log alone can rebuild the data.
    fn has_whole_log(&self) -> bool {
        let has_all = self.commit().history.can_serve(&VersionVector::new());
        has_all
            && !self.has_holes()
            && self.log.oldest_lsn() == Lsn::ZERO
            && self.serve_from() == Lsn::ZERO
    }

    fn recover(
        (number, directory, restored): (StoredDatabase, &Path, Lsn),
        disk: &Arc<dyn Disk>,
        engine: &Engine,
        options: Options,
        damage: Option<String>,
    ) -> Result<(Arc<Self>, OpenReport), StoreError> {
        let (is_new, point, trees) = survey(&**disk, directory, engine)?;
        let known = (&point, damage, options.repair);
        let start = begin(&**disk, directory, engine, &trees, known)?;
        let (manifest, tree, damage) = (start.manifest, start.tree, start.damage);
        let next_tree = Arc::new(AtomicU64::new(next_number(&trees, &manifest.tree)));
        let cells = cells_over(&tree, &manifest, &options);
        let fresh = fresh_trees(engine, directory, &next_tree);
        let mut replay = Replay::new(cells, manifest.history, fresh, options.repair);
        replay.journal = Some((number, Arc::clone(&options.conflicts)));
        replay.cells.restore_copies(start.copies);
        let known = Known {
            from: manifest.replay_from,
            durable: point.lsn.max(restored),
            lacks_checkpoint: damage.is_some(),
            drops_unreadable: options.repair != Repair::Refuse,
        };
        let recovered = if is_new {
            create(&**disk, &directory.join("log")).map_err(StoreError::io("create the log"))?
        } else {
            replay_log(disk, directory, known, &point, &mut replay)?
        };
        let report = replay.settle(&recovered, damage, &point);
        let report = report.inspect_err(|_| tree.delete_when_unused())?;
        let remnant = find_remnant(engine, &trees, &manifest.tree);
        let mut upkeep = Upkeep {
            tree_counts: manifest.counts,
            replay_from: manifest.replay_from,
            abandoned: abandoned_trees(trees, &manifest.tree, remnant.as_ref()),
            ..Upkeep::default()
        };
        // With holes, those files may have the only copy of the missing data.
        if !replay.history.vv.has_holes() {
            remove_damaged_segments(&**disk, directory);
            upkeep.remove_abandoned(engine);
        }
        let (mut history, serve_from) = (replay.history, manifest.serve_from);
        exclude_unservable(&mut history, &recovered, serve_from);
        let misses_damage = (recovered.unannounced.iter()).any(|it| it.contains(&serve_from));
        let segment_bytes = options.segment_bytes;
        let frame = Frame::resume(&recovered, LogOptions { segment_bytes });
        let holes = AtomicBool::new(history.vv.has_holes());
        let has_records = history.vv.rows().next().is_some();
        let point_of_commit = CommitPoint::new(if has_records { frame.head() } else { Lsn::ZERO });
        let commit = first_commit(frame, history, manifest.stamp);
        let database = Self {
            number,
            cells: replay.cells,
            log: Log::new(Arc::clone(disk), directory.join("log"), recovered).into(),
            commit: Mutex::new(commit),
            point: point_of_commit,
            directory: directory.to_path_buf(),
            disk: Arc::clone(disk),
            engine: engine.clone(),
            options,
            ring: OnceLock::new(),
            lacks_manifest: AtomicBool::new(start.lacks_manifest),
            holes,
            lacks_record: AtomicBool::new(report.unknown_keys > 0),
            lacks_room: AtomicBool::new(false),
            hollow: AtomicBool::new(manifest.hollow || report.damage.is_some()),
            synced: Mutex::new(SyncFile::of(disk, directory, &point)),
            upkeep: Mutex::new(upkeep),
            retired: Mutex::new(replay.retired),
            replay_from: AtomicLsn::new(manifest.replay_from),
            serve_from: AtomicLsn::new(serve_from),
            concurrent: AtomicU64::new(0),
            owes_heartbeat: AtomicBool::new(false),
            owes_confirmation: AtomicBool::new(false),
            admits_generations: AtomicBool::new(false),
            has_news: AtomicBool::new(false),
            sendings: Mutex::new(0),
            needs_checkpoint: AtomicBool::new(report.damage.is_some() || report.given_up > 0),
            pin: AtomicLsn::new(Lsn::MAX),
            resyncing: AtomicBool::new(false),
            scans: AtomicUsize::new(0),
            failed_scan: Mutex::new(None),
            side_bytes: AtomicUsize::new(0),
            catch_up_rate: None.into(),
            switch_due: Mutex::default(),
            remnant: Mutex::new(remnant),
            outgrown_at: Mutex::default(),
            next_tree,
            sharing: Mutex::new(()),
            closed: AtomicBool::new(false),
            place: crate::Place::Unsharded.into(),
            own: AtomicU32::new(u32::MAX),
        };
        if misses_damage {
            database.give_up_log_at(serve_from);
        }
        Ok((Arc::new(database), report))
    }
}

/// Returns the state of a database that has no origin of its own yet.
fn first_commit(frame: Frame, history: History, last: Stamp) -> Commit {
    Commit {
        frame,
        history,
        clock: Clock { last },
        own: None,
        own_sequence: 0,
        header: Vec::new(),
        numberings: Arc::default(),
        numbered_at: 0,
        logged_merges: crate::logged_merges::LoggedMerges::default(),
    }
}

/// Returns empty stripes over the tree of a manifest.
fn cells_over(tree: &Arc<Tree>, manifest: &Manifest, options: &Options) -> Cells {
    let origins = Arc::new(manifest.history.origins.clone());
    Cells::new(
        Arc::clone(tree),
        &origins,
        manifest.contents(),
        options.large_bytes,
    )
}

/// Notes in the history which records the log cannot provide.
fn exclude_unservable(history: &mut History, recovered: &Recovered, serve_from: Lsn) {
    let oldest = recovered.segments.values().next();
    if let Some(oldest) = oldest.filter(|info| info.base >= serve_from) {
        history.base.join(&oldest.vv);
    }
    // Damaged records cannot be sent; with holes the log stays open for their repair.
    if !recovered.corruptions.is_empty() {
        history.purge_all();
    }
}

pub(super) fn fresh_trees(
    engine: &Engine,
    directory: &Path,
    next: &Arc<AtomicU64>,
) -> Box<dyn FnMut() -> Arc<Tree>> {
    let (engine, directory, next) = (engine.clone(), directory.to_path_buf(), Arc::clone(next));
    Box::new(move || {
        let number = next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let directory = directory.join(format!("tree-{number}"));
        Arc::new(Tree::fresh(&engine, &directory))
    })
}

fn replay_log(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    known: Known,
    point: &SyncPoint,
    replay: &mut Replay,
) -> Result<Recovered, StoreError> {
    // The process may have ended before the first sync, and all that is recovered counts as durable.
    if point.lsn == Lsn::ZERO {
        for above in Log::directories_above(&directory.join("log")) {
            match disk.sync_directory(above) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                synced => synced.map_err(StoreError::io("sync the directory of a log"))?,
            }
        }
    }
    let first = SegmentHead {
        number: 1,
        base: Lsn::ZERO,
        origins: replay.history.origins.clone(),
        vv: replay.history.vv.clone(),
    };
    let synced = SegmentHead {
        number: 0,
        base: point.lsn,
        origins: point.origins.clone(),
        vv: point.vv.clone(),
    };
    let mut failed = None;
    let scanned = scan(
        disk,
        &directory.join("log"),
        known,
        &first,
        &synced,
        |entry, origins| {
            replay.entry(entry, origins).map_err(|error| {
                let text = io::Error::other(error.to_string());
                failed = Some(error);
                text
            })
        },
    );
    failed.map_or_else(|| replay.apply_delayed(), Err)?;
    scanned.map_err(StoreError::io("recover the log"))
}
