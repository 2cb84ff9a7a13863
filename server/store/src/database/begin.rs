//! Loads the manifest and tree of a database. If files are missing or damaged, recovery uses the log alone.
//!
//! ```text
//! no checkpoint yet       an empty tree   ─▶ the whole log
//! intact                  manifest's tree ─▶ log from the checkpoint on
//! manifest or tree lost   an empty tree   ─▶ the whole log ─▶ nothing missing: opens
//!                                                         └─▶ holes: refused, or filled by another instance
//! ```
//!
//! Until the holes are filled, the lost tree may be the last copy. Its manifest is kept, and each start tries it again.

use super::earlier;
use crate::disk::Disk;
use crate::error::StoreError;
use crate::hidden::TABLES_FOLDER;
use crate::log::{has_content, has_segments};
use crate::lsn::Lsn;
use crate::manifest::{Format, Manifest};
use crate::sync_point::SyncPoint;
use crate::tree::{Engine, Tree, TreeError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_merge::Dot;

/// Name of the manifest of a tree that could not be used.
const FORMER_MANIFEST: &str = "MANIFEST.former";

/// Name of an empty file that stands for the [first manifest](Manifest::first). Creating it needs no sync.
const NEW: &str = "NEW";

/// Handling of missing or damaged files that the log cannot replace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repair {
    /// Nothing is touched, and the database is not opened.
    Refuse,
    /// Missing records become a hole, for another instance to fill.
    Fill,
    /// Missing records are abandoned permanently.
    GiveUp,
}

/// The state on top of which the log is replayed.
pub(super) struct ReplayStart {
    pub(super) manifest: Manifest,
    pub(super) tree: Arc<Tree>,
    /// Records whose copies the tree has.
    pub(super) copies: Vec<Dot>,
    /// The damage that made the stored manifest or tree unusable.
    pub(super) damage: Option<String>,
    /// Whether the manifest is the first one, and is not stored.
    pub(super) lacks_manifest: bool,
}

/// Marks a directory as that of a database without a checkpoint.
pub(super) fn mark_new(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    disk.create_unsynced(&directory.join(NEW)).map(drop)
}

/// Removes that mark. Beside a manifest it means nothing, so errors are ignored.
pub(super) fn unmark_new(disk: &dyn Disk, directory: &Path) {
    drop(disk.remove(&directory.join(NEW)));
}

fn is_marked_new(disk: &dyn Disk, directory: &Path) -> Result<bool, StoreError> {
    let mark = disk.read(&directory.join(NEW));
    Ok(mark
        .map_err(StoreError::io("look for the manifest"))?
        .is_some())
}

/// Loads the current manifest and tree. `trees` lists the existing tree directories with their numbers. `found` is
/// damage of that tree which an earlier attempt has met.
pub(super) fn begin(
    disk: &dyn Disk,
    directory: &Path,
    engine: &Engine,
    trees: &[(u64, PathBuf)],
    (point, found, repair): (&SyncPoint, Option<String>, Repair),
) -> Result<ReplayStart, StoreError> {
    let mut manifest =
        Manifest::load(disk, directory).map_err(StoreError::io("read the manifest"))?;
    if is_marked_new(disk, directory)? {
        if matches!(manifest, Ok(None)) {
            let first = Manifest::first();
            if !trees.iter().any(|(_, path)| path.ends_with(&first.tree)) {
                return Ok(without_checkpoint(engine, directory));
            }
            // A crash has interrupted the first checkpoint, perhaps after its run.
            drop(Tree::create(engine, &directory.join(&first.tree))?);
            if let Ok(mut start) = resume(first.clone(), engine, directory, Format::Current) {
                start.lacks_manifest = true;
                return Ok(start);
            }
            first.store(disk, directory)?;
            manifest = Ok(Some((first, Format::Current)));
        }
        unmark_new(disk, directory);
    }
    let (mut from, mut former) = (point.serve_from, None);
    if let (Ok(Some((stored, _))), None) = (&manifest, &found)
        && let Some(start) = return_to_former(disk, directory, engine, stored, from)?
    {
        return Ok(start);
    }
    let damage = match manifest {
        Ok(Some((manifest, _))) if found.is_some() => {
            from = from.max(manifest.serve_from);
            former = Some(manifest);
            found.unwrap_or_default()
        }
        Ok(Some((manifest, format))) => match resume(manifest.clone(), engine, directory, format) {
            Ok(start) => {
                // An earlier release would take the next list of tables for damage, and must refuse the directory.
                if format != Format::Current {
                    start.manifest.store(disk, directory)?;
                }
                return Ok(start);
            }
            // A file that is inaccessible now may be intact.
            Err(error) if !error.is_damage() => return Err(error.into()),
            Err(error) => {
                from = from.max(manifest.serve_from);
                former = (format != Format::Unordered).then_some(manifest);
                error.describe()
            }
        },
        Ok(None) => {
            let has_log = has_log(disk, directory, point)?;
            let has_tables = has_tables(disk, directory).map_err(StoreError::io("list tables"))?;
            if !has_log && !has_tables {
                mark_new(disk, directory).map_err(StoreError::io("create the database"))?;
                return Ok(without_checkpoint(engine, directory));
            }
            if !has_log && repair != Repair::GiveUp {
                return Err(StoreError::OnlyTables(directory.to_path_buf()));
            }
            format!("`{}` is missing", Manifest::path(directory).display())
        }
        Err(damage) => damage,
    };
    let path = directory.join(FORMER_MANIFEST);
    match former {
        _ if repair == Repair::Refuse => {}
        Some(former) if former.hollow => {}
        Some(former) => {
            let kept = disk.replace(&path, &former.encode());
            kept.map_err(StoreError::io("keep the manifest"))?;
        }
        None => drop(disk.remove(&path)),
    }
    let number = trees.iter().map(|(number, _)| *number).max().unwrap_or(0) + 1;
    let name = format!("tree-{number}");
    empty(name, from, engine, directory, Some(damage))
}

/// Opens the tree that was lost before the `stored` manifest, if it can be used again. The log still continues it,
/// because nothing is purged while there are holes.
fn return_to_former(
    disk: &dyn Disk,
    directory: &Path,
    engine: &Engine,
    stored: &Manifest,
    serve_from: Lsn,
) -> Result<Option<ReplayStart>, StoreError> {
    let path = directory.join(FORMER_MANIFEST);
    let bytes = disk
        .read(&path)
        .map_err(StoreError::io("read the former manifest"))?;
    if bytes.is_some() && !stored.hollow {
        drop(disk.remove(&path));
    }
    let former = bytes.and_then(|it| Manifest::decode(&it).ok());
    let former =
        former.filter(|it| stored.hollow && it.replay_from >= stored.serve_from.max(serve_from));
    let Some(start) = former.and_then(|it| resume(it, engine, directory, Format::Current).ok())
    else {
        return Ok(None);
    };
    start.manifest.store(disk, directory)?;
    Ok(Some(start))
}

/// Opens the tree of a manifest, and converts it if its format requires that.
fn resume(
    mut manifest: Manifest,
    engine: &Engine,
    directory: &Path,
    format: Format,
) -> Result<ReplayStart, TreeError> {
    let tree = Arc::new(Tree::open(engine, &directory.join(&manifest.tree))?);
    if format == Format::Unordered {
        tracing::info!(directory = %directory.display(), "converting the data of an earlier version");
        manifest.counts = earlier::convert(&tree, &manifest.history.origins)?;
    }
    let mut copies = Vec::new();
    // After a crash between a run and its manifest, the tree is newer.
    if let Some(summary) = tree.summary()? {
        tree.look_for_stubs(summary.keeps_stubs);
        (manifest.counts, copies) = (summary.counts, summary.copies);
        for (_, origin) in summary.origins.iter() {
            manifest.history.origins.intern(origin);
        }
        if !summary.knows_rosters && summary.counts.expires != 0 {
            tracing::info!(directory = %directory.display(), "counting the keys of an earlier version");
            manifest.counts = earlier::convert(&tree, &manifest.history.origins)?;
        }
    }
    Ok(ReplayStart {
        manifest,
        tree,
        copies,
        damage: None,
        lacks_manifest: false,
    })
}

/// Whether there is a log or a sync point. Both are written after the mark of a new database.
fn has_log(disk: &dyn Disk, directory: &Path, point: &SyncPoint) -> Result<bool, StoreError> {
    let segments = has_segments(disk, &directory.join("log"));
    let segments = segments.map_err(StoreError::io("list the log"))?;
    Ok(segments || *point != SyncPoint::default())
}

/// Returns the paths that are trees, with their numbers.
pub(super) fn tree_numbers(listed: Vec<PathBuf>) -> Vec<(u64, PathBuf)> {
    let number = |path: &Path| {
        path.file_name()?
            .to_str()?
            .strip_prefix("tree-")?
            .parse()
            .ok()
    };
    let numbered = |path: PathBuf| Some((number(&path)?, path));
    listed.into_iter().filter_map(numbered).collect()
}

/// Whether any tree of a database has a table.
fn has_tables(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    for (_, tree) in tree_numbers(disk.list(directory)?) {
        if !disk.list(&tree.join(TABLES_FOLDER))?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether no file of a database has data or tells of any, as after a crash during its creation.
pub fn is_blank(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    let is_manifest_initial = match Manifest::load(disk, directory)? {
        Ok(Some((manifest, _))) => {
            manifest.replay_from == Lsn::ZERO && manifest.history.origins.is_empty()
        }
        Ok(None) => true,
        Err(_) => false,
    };
    Ok(is_manifest_initial
        && SyncPoint::load(disk, directory)? == SyncPoint::default()
        && !has_content(disk, &directory.join("log"))?
        && !has_tables(disk, directory)?)
}

/// Creates an empty tree, on which the log is replayed from `from` on.
fn empty(
    tree: String,
    from: Lsn,
    engine: &Engine,
    directory: &Path,
    damage: Option<String>,
) -> Result<ReplayStart, StoreError> {
    let opened = Tree::create(engine, &directory.join(&tree))?;
    Ok(ReplayStart {
        manifest: Manifest::of_empty_tree(tree, from),
        tree: Arc::new(opened),
        copies: Vec::new(),
        damage,
        lacks_manifest: false,
    })
}

/// Returns the state of a new database. Its first checkpoint creates the tree.
fn without_checkpoint(engine: &Engine, directory: &Path) -> ReplayStart {
    let manifest = Manifest::first();
    ReplayStart {
        tree: Arc::new(Tree::fresh(engine, &directory.join(&manifest.tree))),
        manifest,
        copies: Vec::new(),
        damage: None,
        lacks_manifest: true,
    }
}
