//! Log recovery, which separates valid entries, a torn tail and corruption.
//!
//! Damage after everything known to be durable is the torn tail of a crash. It is truncated together with all later
//! segments, because several may have been waiting for a sync. Earlier damage is corruption: it is reported with its
//! position and skipped, and its records become holes. Durability is known from the `SYNCED` file, from sync points
//! after the damage, and from the LSN at which replay starts. A missing file was removed externally, because files are
//! created durably and in order.
//!
//! ```text
//! segments   ▕ 3 ████████▕ 4 ████████▕ 5 ███░░██▕ 6 ░█░░        █ on disk, ░ lost in a power failure
//! newest sync point says ──────────────┘         └─ cut here, 6 is removed
//!            synced once more: ███▕█████████▕
//! ```

use super::cursor::{Cursor, EntryAt};
use super::format::{Class, Damage, Entry, append_entry};
use super::heads::{Files, Known, read_heads};
use super::segment::{Position, SegmentHead, SegmentInfo, path_of};
use crate::disk::{Disk, DiskFile};
use crate::lsn::Lsn;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use tandem_merge::codec::Reader;
use tandem_merge::{Origin, OriginIndex, Origins, RecordHeader, VersionVector};

/// A damaged range in the durable part of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Corruption {
    /// Start of the range.
    pub position: Position,
    /// The kind of damage.
    pub damage: Damage,
    /// Length of the range.
    pub bytes: u64,
}

/// Result of a scan.
pub struct Recovered {
    /// Segments on disk, by number.
    pub segments: BTreeMap<u64, SegmentInfo>,
    /// The newest segment.
    pub file: Arc<dyn DiskFile>,
    /// The position of the next append.
    pub position: Position,
    /// LSN of the newest segment's start.
    pub base: Lsn,
    /// Origins announced in the newest segment, its head included.
    pub announced: Origins,
    /// Whether the newest segment is damaged, so that the next record starts a new one.
    pub is_damaged: bool,
    /// Whether the log was just created, so that neither its bytes nor its directories are synced.
    pub is_new: bool,
    /// All damage other than a torn tail.
    pub corruptions: Vec<Corruption>,
    /// Size of the torn tail that was truncated.
    pub torn_bytes: u64,
    /// The LSNs between a damage and the end of the last record whose origin it hides. A reader that starts
    /// there would not notice the damage.
    pub unannounced: Vec<Range<Lsn>>,
}

impl std::fmt::Debug for Recovered {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Recovered")
            .field("position", &self.position)
            .field("corruptions", &self.corruptions)
            .field("torn_bytes", &self.torn_bytes)
            .finish_non_exhaustive()
    }
}

/// Scans the log in `directory` from `known.from` to its end, and truncates a torn tail. Calls `each` with every record
/// and the origin table of its segment. After damage, it also passes the heads of later segments, whose version vectors
/// reveal lost records. `first` describes the state at `known.from`, and starts the log if there is none. `synced`
/// describes the state at the last known sync.
pub fn scan(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    known: Known,
    first: &SegmentHead,
    synced: &SegmentHead,
    mut each: impl FnMut(Entry<'_>, &Origins) -> io::Result<()>,
) -> io::Result<Recovered> {
    disk.create_dir(directory)?;
    let heads = read_heads(disk, directory, known)?;
    let from = known.from;
    let oldest = heads.iter().next();
    let start = heads.iter().rev().find(|(_, head)| head.base <= from);
    let Some((start, oldest)) = start.or(oldest) else {
        return begin(disk, directory, known, first);
    };
    let mut pass = Pass {
        known,
        files: Files {
            disk,
            directory,
            heads: &heads,
        },
        origins: &first.origins,
        synced,
        corruptions: Vec::new(),
        unannounced: Vec::new(),
        sync_point: Lsn::ZERO,
        unconfirmed: None,
        torn_bytes: 0,
    };
    if oldest.base > from {
        pass.report(*start, 0, Damage::Missing, oldest.base - from);
    }
    let mut scanned: Vec<Scanned> = Vec::new();
    for (number, head) in heads.range(start..) {
        if let Some(before) = scanned.last() {
            if pass.is_short(before, *number, head.base)? {
                break;
            }
            pass.missing(before, *number, head.base);
        }
        let file = disk.open(&path_of(directory, *number))?;
        let one = pass.segment(file, head, &mut each)?;
        let is_cut = one.is_cut;
        scanned.push(one);
        if is_cut {
            break;
        }
    }
    let Some(mut last) = scanned.pop() else {
        return Err(io::Error::other("log segment vanished during recovery"));
    };
    // Later segments are removed durably, newest first, so that a crash here leads to the same truncation again.
    pass.torn_bytes += pass.files.remove_after(last.number)?;
    if last.is_cut {
        assert!(last.end() >= known.saved(), "durable bytes are never cut");
        last.file.truncate(last.offset)?;
    }
    let safe = pass.sync_point.max(known.saved());
    for one in scanned.iter().chain([&last]) {
        one.save(safe)?;
    }
    last.file.sync()?;
    let newest = last.number;
    if last.end() < known.saved() {
        pass.missing(&last, newest + 1, known.saved());
        last.offset = known.saved() - last.base;
    }
    let is_in_newest = |one: &Corruption| one.position.segment >= newest;
    let kept = heads.range(..=newest);
    Ok(Recovered {
        segments: kept.map(|(n, head)| (*n, head.info())).collect(),
        is_damaged: pass.corruptions.iter().any(is_in_newest),
        is_new: false,
        file: last.file,
        position: Position {
            segment: last.number,
            offset: last.offset,
        },
        base: last.base,
        announced: last.origins,
        corruptions: pass.corruptions,
        torn_bytes: pass.torn_bytes,
        unannounced: pass.unannounced,
    })
}

/// A segment that was read to its end.
struct Scanned {
    file: Arc<dyn DiskFile>,
    number: u64,
    base: Lsn,
    offset: u64,
    origins: Origins,
    /// Whether the bytes after `offset` are a torn tail.
    is_cut: bool,
}

impl Scanned {
    fn end(&self) -> Lsn {
        self.base + self.offset
    }

    /// Makes the segment durable from the LSN `safe` on.
    fn save(&self, safe: Lsn) -> io::Result<()> {
        let mut at = safe.max(self.base) - self.base;
        if at >= self.offset {
            return Ok(());
        }
        // NOTE: a failed fsync may have left pages that are readable and marked clean, but not on disk. Rewriting
        // everything that is not known to be durable makes this fsync save them.
        let mut chunk = vec![0; SAVE_BYTES.min((self.offset - at) as usize)];
        while at < self.offset {
            let wanted = chunk.len().min((self.offset - at) as usize);
            let count = self.file.read_at(at, &mut chunk[..wanted])?;
            if count == 0 {
                break;
            }
            self.file.append(at, &chunk[..count])?;
            at += count as u64;
        }
        self.file.sync()
    }
}

/// Bytes that are rewritten with one call.
const SAVE_BYTES: usize = 1 << 20;

/// One pass over all segments.
struct Pass<'o> {
    known: Known,
    files: Files<'o>,
    /// The origin table of the checkpoint. The log uses the same indexes.
    origins: &'o Origins,
    synced: &'o SegmentHead,
    corruptions: Vec<Corruption>,
    unannounced: Vec<Range<Lsn>>,
    /// The highest durable LSN in any sync point.
    sync_point: Lsn,
    /// LSN of the last damage that only a sync point further on proves to be corruption. Nothing is cut before that
    /// sync point: the next recovery would mistake the damage for a torn tail, and drop the records after it.
    unconfirmed: Option<Lsn>,
    torn_bytes: u64,
}

impl Pass<'_> {
    /// Whether a segment ends before the base of the next one because a power loss has torn it.
    fn is_short(&self, before: &Scanned, next: u64, base: Lsn) -> io::Result<bool> {
        let end = before.end();
        let may_be_torn = next == before.number + 1 && end < base && end >= self.known.saved();
        Ok(may_be_torn
            && self.unconfirmed.is_none()
            && !self.files.has_sync_point_above(before.number, end)?)
    }

    fn report(&mut self, segment: u64, offset: u64, damage: Damage, bytes: u64) {
        self.corruptions.push(Corruption {
            position: Position { segment, offset },
            damage,
            bytes,
        });
    }

    /// Reports what is missing between a segment's end and the LSN at which the next one begins.
    fn missing(&mut self, before: &Scanned, next: u64, base: Lsn) {
        let lost = base.bytes_since(before.end());
        if lost == 0 {
            return;
        }
        if next == before.number + 1 {
            self.unconfirmed = Some(before.end()).filter(|lsn| *lsn >= self.known.saved());
            self.report(before.number, before.offset, Damage::Missing, lost);
        } else {
            self.report(before.number + 1, 0, Damage::Missing, lost);
        }
    }

    /// Adds the origins whose announcements a damaged segment may have lost, from the checkpoint, and from the head of
    /// the next segment or else the last sync.
    fn complete(&self, origins: &mut Origins, segment: u64, end: Lsn) {
        if self.origins.len() > origins.len() {
            origins.clone_from(self.origins);
        }
        let synced = (self.synced.base <= end).then_some(self.synced);
        let Some(later) = self.files.heads.get(&(segment + 1)).or(synced) else {
            return;
        };
        // An earlier recovery may have given the number of a lost origin to a new one. That one has no records yet.
        let writers = later.vv.rows().filter(|(_, row)| row.high > 0);
        let count = writers.map(|(index, _)| index.at() + 1).max().unwrap_or(0);
        if origins
            .iter()
            .zip(later.origins.iter())
            .all(|(one, other)| one == other)
        {
            for (_, origin) in later.origins.iter().take(count) {
                origins.intern(origin);
            }
        }
    }

    fn segment(
        &mut self,
        file: Arc<dyn DiskFile>,
        head: &SegmentHead,
        each: &mut impl FnMut(Entry<'_>, &Origins) -> io::Result<()>,
    ) -> io::Result<Scanned> {
        let number = head.number;
        let mut origins = head.origins.clone();
        let mut cursor = Cursor::new(&*file)?;
        // Damage may hide the announcement of an origin, which would shift the numbers of all later ones. Those
        // before `from` are in the checkpoint, so only damage after it leaves origins unknown.
        let mut damaged = false;
        let mut unknown_from = None;
        let mut is_cut = false;
        loop {
            match cursor.next()? {
                Ok(None) => break,
                Ok(Some(EntryAt {
                    class,
                    offset: at,
                    range,
                })) => {
                    let payload = cursor.payload(&range);
                    let start = head.base + at;
                    let end = head.base + cursor.offset;
                    let entry = Entry {
                        class,
                        start,
                        end,
                        payload,
                    };
                    match class {
                        Class::Origin if unknown_from.is_some() => {}
                        Class::Origin if !damaged || start >= self.known.from => {
                            let origin = Origin::decode(&mut Reader::new(payload));
                            origins.intern(origin.map_err(io::Error::other)?);
                        }
                        Class::Record if start < self.known.from => {}
                        Class::Record if damaged && !is_announced(payload, origins.len()) => {
                            self.report(number, at, Damage::Unannounced, end - start);
                            let from = unknown_from.unwrap_or(start);
                            self.unannounced.pop_if(|last| last.start == from);
                            self.unannounced.push(from..end);
                        }
                        Class::Record => each(entry, &origins)?,
                        Class::Head
                            if self.known.lacks_checkpoint || !self.corruptions.is_empty() =>
                        {
                            each(entry, &origins)?;
                        }
                        Class::SyncPoint => {
                            let sync_point = payload.first_chunk().copied().map(u64::from_le_bytes);
                            let sync_point = sync_point.map_or(Lsn::ZERO, Lsn);
                            self.sync_point = self.sync_point.max(sync_point);
                            self.unconfirmed
                                .take_if(|lsn| (*lsn + 1..=start).contains(&sync_point));
                        }
                        _ => {}
                    }
                }
                Err(damage) => {
                    let offset = cursor.offset;
                    let lsn = head.base + offset;
                    let was_saved = lsn < self.known.saved()
                        || self.unconfirmed.is_some()
                        || cursor.was_durable(head.base, lsn)?
                        || self.files.has_sync_point_above(number, lsn)?;
                    if !was_saved {
                        self.torn_bytes += cursor.len - offset;
                        is_cut = true;
                        break;
                    }
                    damaged = true;
                    self.unconfirmed = Some(lsn).filter(|lsn| *lsn >= self.known.saved());
                    self.complete(&mut origins, number, head.base + cursor.len);
                    if !cursor.skip_damage()? {
                        cursor.offset = cursor.len;
                    }
                    let end = head.base + cursor.offset;
                    if self.known.lacks_checkpoint || end > self.known.from {
                        unknown_from.get_or_insert(lsn + 1);
                    }
                    self.report(number, offset, damage, cursor.offset - offset);
                }
            }
        }
        Ok(Scanned {
            offset: cursor.offset,
            file,
            number,
            base: head.base,
            origins,
            is_cut,
        })
    }
}

/// Whether a record only refers to the first `count` origins.
fn is_announced(record: &[u8], count: usize) -> bool {
    let known = |origin: OriginIndex| origin.at() < count;
    RecordHeader::decode(record).is_ok_and(|(header, _)| {
        known(header.origin) && header.gains.iter().all(|(origin, _)| known(*origin))
    })
}

/// Writes the head of a segment, and returns its size.
fn write_head(file: &dyn DiskFile, head: &SegmentHead) -> io::Result<u64> {
    let mut bytes = Vec::new();
    let offset = append_entry(&mut bytes, 0, Class::Head, [&head.encode(), &[]]);
    file.append(0, &bytes).map(|()| offset)
}

/// Creates the log of a new database, without a sync.
pub(crate) fn create(disk: &dyn Disk, directory: &Path) -> io::Result<Recovered> {
    let head = SegmentHead {
        number: 1,
        base: Lsn::ZERO,
        origins: Origins::default(),
        vv: VersionVector::new(),
    };
    let file = disk.create_unsynced(&path_of(directory, head.number))?;
    let offset = write_head(&*file, &head)?;
    Ok(Recovered {
        segments: BTreeMap::from([(head.number, head.info())]),
        file,
        position: Position {
            segment: head.number,
            offset,
        },
        base: head.base,
        announced: head.origins,
        is_damaged: false,
        is_new: true,
        corruptions: Vec::new(),
        torn_bytes: 0,
        unannounced: Vec::new(),
    })
}

/// Creates a log where recovery has found none. Reports missing bytes if the manifest or the sync point shows that one existed.
fn begin(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    known: Known,
    first: &SegmentHead,
) -> io::Result<Recovered> {
    let head = SegmentHead {
        base: first.base.max(known.from),
        ..first.clone()
    };
    let file = disk.create(&path_of(directory, head.number))?;
    let offset = write_head(&*file, &head)?;
    file.sync()?;
    let mut corruptions = Vec::new();
    if head.base > first.base {
        corruptions.push(Corruption {
            position: Position::default(),
            damage: Damage::Missing,
            bytes: head.base - first.base,
        });
    }
    let lost = known.durable.bytes_since(head.base + offset);
    if lost > 0 {
        corruptions.push(Corruption {
            position: Position {
                segment: head.number,
                offset,
            },
            damage: Damage::Missing,
            bytes: lost,
        });
    }
    Ok(Recovered {
        segments: BTreeMap::from([(head.number, head.info())]),
        file,
        position: Position {
            segment: head.number,
            offset: offset + lost,
        },
        base: head.base,
        announced: head.origins,
        // The next entry starts a segment, whose head gives its position.
        is_damaged: lost > 0,
        is_new: false,
        corruptions,
        torn_bytes: 0,
        unannounced: Vec::new(),
    })
}
