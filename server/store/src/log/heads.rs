//! The first step of recovery: reads the heads of all segments, and removes the files that are not part of the log.

use super::cursor::{Cursor, EntryAt};
use super::format::Class;
use super::segment::{SegmentHead, number_of, path_of};
use crate::disk::Disk;
use crate::lsn::Lsn;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Extension of the unreadable segments that are kept beside the log's directory.
pub(crate) const SET_ASIDE_EXTENSION: &str = "damaged";

/// Facts about a log that are known before it is read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Known {
    /// LSN at which replay starts.
    pub from: Lsn,
    /// Lower bound of the durable LSN.
    pub durable: Lsn,
    /// Whether the checkpoint is lost, so that only the segment heads can show which records it had.
    pub lacks_checkpoint: bool,
    /// Whether to set aside segments with an unreadable head, leaving a hole for another instance to fill.
    pub drops_unreadable: bool,
}

impl Known {
    /// Returns the LSN before which damage cannot be a torn tail.
    pub(super) fn saved(&self) -> Lsn {
        self.from.max(self.durable)
    }
}

/// The segments that have a head.
pub(super) struct Files<'h> {
    pub(super) disk: &'h Arc<dyn Disk>,
    pub(super) directory: &'h Path,
    pub(super) heads: &'h BTreeMap<u64, SegmentHead>,
}

impl Files<'_> {
    /// Whether a sync point in a segment after `number` shows that the log was durable beyond `lsn`.
    pub(super) fn has_sync_point_above(&self, number: u64, lsn: Lsn) -> io::Result<bool> {
        for (later, head) in self.heads.range(number + 1..) {
            let file = self.disk.open(&path_of(self.directory, *later))?;
            if Cursor::new(&*file)?.was_durable(head.base, lsn)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes the segments after `number`, and returns their total size.
    pub(super) fn remove_after(&self, number: u64) -> io::Result<u64> {
        let mut bytes = 0;
        for later in self
            .heads
            .range(number + 1..)
            .rev()
            .map(|(later, _)| *later)
        {
            let path = path_of(self.directory, later);
            bytes += self.disk.open(&path)?.len()?;
            remove_durably(self.disk, self.directory, &path)?;
        }
        Ok(bytes)
    }
}

fn remove_durably(disk: &Arc<dyn Disk>, directory: &Path, path: &Path) -> io::Result<()> {
    disk.remove(path)?;
    disk.sync_directory(directory)
}

/// Whether a directory has any segment file, valid or not.
pub fn has_segments(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    let listed = disk.list(directory)?;
    Ok(listed.iter().any(|path| number_of(path).is_some()))
}

/// Whether any segment file of a directory has content, valid or not.
pub(crate) fn has_content(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    for path in disk.list(directory)? {
        if number_of(&path).is_some() && !disk.open(&path)?.is_empty()? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Reads the heads of the log's segments. A segment with an incomplete head was started just before a crash, and is
/// removed with all later ones unless they were durable. If they were, an empty segment counts as missing. Segments
/// before a gap that replay does not need are leftovers of a purge, and are removed too.
pub(super) fn read_heads(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    known: Known,
) -> io::Result<BTreeMap<u64, SegmentHead>> {
    let numbered = |path: PathBuf| Some((number_of(&path)?, path));
    let listed = disk.list(directory)?.into_iter();
    let paths: BTreeMap<u64, PathBuf> = listed.filter_map(numbered).collect();
    let mut heads: BTreeMap<u64, SegmentHead> = BTreeMap::new();
    for (number, path) in &paths {
        let error = match read_head(disk, path)? {
            Head::Whole(head) if head.number == *number => {
                // Neither is dropped, because only the one who has put a file here knows which it is.
                if let Some(before) = overlapping(disk, directory, &heads, head.base)? {
                    let text = format!(
                        "`{}` begins before the end of segment {before}, so one of them is from another log; \
                         move that file away",
                        path.display()
                    );
                    return Err(io::Error::new(io::ErrorKind::InvalidData, text));
                }
                heads.insert(*number, head);
                continue;
            }
            Head::Whole(head) => format!("it is that of segment {}", head.number),
            Head::Foreign(error) => error,
            Head::Torn(damage) => {
                let later: Vec<&PathBuf> = paths.range(number..).map(|(_, path)| path).collect();
                let end = end_before(disk, directory, &heads, *number)?;
                if end >= known.durable && !has_durable_data(disk, &later, end)? {
                    for path in later.iter().rev() {
                        remove_durably(disk, directory, path)?;
                    }
                    break;
                }
                if disk.open(path)?.is_empty()? {
                    remove_durably(disk, directory, path)?;
                    continue;
                }
                damage
            }
        };
        if known.drops_unreadable {
            let kept = directory.with_extension(format!("{number}.{SET_ASIDE_EXTENSION}"));
            tracing::error!(
                path = %path.display(),
                kept = %kept.display(),
                error = error.as_str(),
                "a log segment without a readable head is set aside until the data is complete again"
            );
            disk.rename(path, &kept)?;
            continue;
        }
        let text = format!(
            "failed to read the head of `{}` at offset 0: {error}; restore the file, or have this \
             instance follow one that holds the data. To go on without its records, start once with \
             `--accept-damaged-data yes`",
            path.display()
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    let needed = heads.iter().rev().find(|(_, head)| head.base <= known.from);
    if let Some((needed, _)) = needed {
        let mut oldest = *needed;
        while oldest > 0 && heads.contains_key(&(oldest - 1)) {
            oldest -= 1;
        }
        let kept = heads.split_off(&oldest);
        for number in heads.keys() {
            disk.remove(&path_of(directory, *number))?;
        }
        heads = kept;
    }
    Ok(heads)
}

/// Result of reading the head of a segment.
enum Head {
    Whole(SegmentHead),
    /// The head is missing or incomplete.
    Torn(String),
    /// The file has contents that a crash cannot explain.
    Foreign(String),
}

/// # Errors
/// The file could not be read. It may still be intact.
fn read_head(disk: &Arc<dyn Disk>, path: &Path) -> io::Result<Head> {
    let file = disk.open(path)?;
    let mut cursor = Cursor::new(&*file)?;
    Ok(match cursor.next()? {
        Ok(Some(EntryAt {
            class: Class::Head,
            range,
            ..
        })) => SegmentHead::decode(cursor.payload(&range))
            .map_or_else(|error| Head::Foreign(error.to_string()), Head::Whole),
        Ok(Some(_)) => Head::Foreign("it does not begin with a head".to_owned()),
        Ok(None) => Head::Torn("it is empty".to_owned()),
        Err(damage) => Head::Torn(damage.to_string()),
    })
}

/// Returns a segment that has a record that ends after an LSN. Heads do not count: recovery begins a segment in place
/// of a missing one, and that file may be restored later.
fn overlapping(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    heads: &BTreeMap<u64, SegmentHead>,
    lsn: Lsn,
) -> io::Result<Option<u64>> {
    for (number, head) in heads.iter().rev() {
        let file = disk.open(&path_of(directory, *number))?;
        let mut cursor = Cursor::new(&*file)?;
        let limit = lsn.bytes_since(head.base);
        while cursor.len > limit {
            match cursor.next()? {
                Ok(Some(EntryAt {
                    class: Class::Record,
                    ..
                })) if cursor.offset > limit => return Ok(Some(*number)),
                Ok(Some(_)) => {}
                Err(_) if cursor.skip_damage()? => {}
                Ok(None) | Err(_) => break,
            }
        }
        // The earlier segments were checked against this base.
        if head.base <= lsn {
            break;
        }
    }
    Ok(None)
}

/// Returns the LSN at which the segment before `number` ends, or 0 if that segment is missing.
fn end_before(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    heads: &BTreeMap<u64, SegmentHead>,
    number: u64,
) -> io::Result<Lsn> {
    match heads.last_key_value() {
        Some((last, head)) if last + 1 == number => {
            Ok(head.base + disk.open(&path_of(directory, *last))?.len()?)
        }
        _ => Ok(Lsn::ZERO),
    }
}

/// Whether a sync point in any of these files shows that the log was durable beyond `lsn`. The first file has no valid
/// head.
fn has_durable_data(disk: &Arc<dyn Disk>, paths: &[&PathBuf], lsn: Lsn) -> io::Result<bool> {
    for path in paths {
        let file = disk.open(path)?;
        let mut cursor = Cursor::new(&*file)?;
        // The base is unknown, so any LSN in a sync point is plausible.
        if cursor.was_durable(Lsn::MAX - cursor.len, lsn)? {
            return Ok(true);
        }
    }
    Ok(false)
}
