//! Replaces a damaged table, from its first row to its last, and within its own run.
//!
//! ```text
//! before   ▒▒▒▒▒▒▒▒▒╳╳▒▒▒▒▒▒      ▒ readable   ╳ gap
//! copy     █████████╳╳▒▒▒▒▒▒      █ new tables
//! fill     ███████████▒▒▒▒▒▒
//! copy     █████████████████
//! ```
//!
//! Each step commits a list. None changes the state of a key, so counts, stubs and recovery are not affected.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use lsm_tree::{InternalValue, Slice, ValueType};

use super::files::Files;
use super::gap::{Filling, Gap};
use super::newest_rows::NewestRows;
use super::piece::{Piece, successor};
use super::piece_rows::PieceRows;
use super::run_writer::{Kind, RunWriter};
use super::scrub::verify;
use super::sink::next_table_bytes;
use super::version::Version;
use super::{Tree, TreeError};

const READ_BYTES_MAX: usize = 128 << 10;
/// Bytes of the keys in older runs after which a step leaves the rest of a gap to the next one.
const OLDER_BYTES_MAX: usize = 8 << 20;

/// The result of a step.
pub(crate) enum Salvage {
    /// The step has done some work.
    Advanced,
    /// The next rows cannot be read.
    Blocked(Box<Gap>),
    /// No table is known to be damaged, but keys are still refused.
    NeedsReplay,
    /// The damage is in no known table.
    Unlocated,
}

impl Tree {
    /// Copies the next readable rows of a damaged table. After the last one, removes the mark of damage.
    pub(crate) fn salvage_step(&self) -> Result<Salvage, TreeError> {
        let Some(files) = self.files() else {
            return Ok(Salvage::Unlocated);
        };
        let _no_compaction = self.compaction.pause();
        let findings = self.health.findings();
        let begun = self.health.table_in_repair();
        let version = files.version();
        // The oldest run comes first, because filling a gap reads the runs below it.
        let mut pieces = version.runs.iter().rev().flat_map(|run| &run.pieces);
        let damaged = pieces.find(|it| it.guide.is_suspect() || Some(it.guide.table.id()) == begun);
        let Some(piece) = damaged.cloned() else {
            if self.refuses_keys() {
                return Ok(Salvage::NeedsReplay);
            }
            if begun.is_none() || files.check_list().is_err() {
                return Ok(Salvage::Unlocated);
            }
            self.health.clear(findings);
            return Ok(Salvage::Advanced);
        };
        piece.guide.suspect();
        if begun != Some(piece.guide.table.id()) {
            self.health.begin_repair(piece.guide.table.id())?;
        }
        let mut writer = new_writer(files);
        let end = self.copy_readable(&piece, &mut writer)?;
        if end == piece.keys.start {
            return Ok(Salvage::Blocked(Box::new(Gap::at_start_of(piece))));
        }
        self.replace_start(files, &piece, end, writer)?;
        drop(piece);
        files.release(version);
        Ok(Salvage::Advanced)
    }

    /// Copies the rows before the first unreadable block, and returns their end. Needs neither index nor filter.
    fn copy_readable(&self, piece: &Piece, writer: &mut RunWriter<'_>) -> Result<Slice, TreeError> {
        let rows = PieceRows::open(piece, &piece.keys, READ_BYTES_MAX);
        let mut rows = rows.map_err(|source| self.error("read", source))?;
        let mut end = piece.keys.start.clone();
        loop {
            match rows.next().map_err(|source| self.error("read", source)) {
                Ok(Some(row)) => {
                    end = successor(&row.key.user_key);
                    let written = writer.write(row);
                    written.map_err(|source| self.error("write", source))?;
                }
                Ok(None) => return Ok(piece.keys.end.clone()),
                Err(error) if error.marks_tree() => return Ok(end),
                Err(error) => return Err(error),
            }
        }
    }

    /// Whether the newest version of a row in the range of a gap may be lost.
    pub(crate) fn may_have_lost(&self, gap: &Gap, row: &[u8]) -> bool {
        self.files()
            .is_some_and(|files| gap.may_have(&files.version(), row))
    }

    /// Replaces a gap, or its beginning, with the rows and tombstones that turn the older runs into `filling`.
    pub(crate) fn fill(&self, gap: &Gap, filling: Filling) -> Result<(), TreeError> {
        let Filling { mut end, mut rows } = filling;
        assert!(gap.rows.start < end, "a filling is not empty");
        assert!(end <= gap.rows.end, "a filling stays within its gap");
        let files = self.files().expect("only tables have gaps");
        let _no_compaction = self.compaction.pause();
        let version = files.version();
        let Some(run) = gap.run_in(&version) else {
            return Ok(());
        };
        let mut changes = BTreeMap::new();
        let mut older_bytes = 0;
        let keys = gap.piece.keys.start.clone()..Slice::from(end.as_slice());
        for older in NewestRows::new(&version.runs[run + 1..], keys) {
            let older = older.map_err(|error| self.error("read", error.source))?;
            let row = older.key.user_key.to_vec();
            if older_bytes >= OLDER_BYTES_MAX {
                end = row;
                break;
            }
            older_bytes += row.len();
            if older.is_tombstone() {
                continue;
            }
            match rows.get_mut(&row) {
                Some(value) if value.as_deref() == Some(&*older.value) => *value = None,
                None if gap.may_have(&version, &row) => {
                    changes.insert(row, None);
                }
                _ => {}
            }
        }
        rows.retain(|row, value| *row < end && value.is_some());
        changes.append(&mut rows);
        let mut writer = new_writer(files);
        for (key, value) in changes {
            let written = writer.write(match value {
                Some(value) => InternalValue::from_components(key, value, 0, ValueType::Value),
                None => InternalValue::new_tombstone(key, 0),
            });
            written.map_err(|source| self.error("write", source))?;
        }
        self.replace_start(files, &gap.piece, end.into(), writer)
    }

    /// Commits new tables in place of the part of a piece below `end`. Compaction must be paused.
    fn replace_start(
        &self,
        files: &Files,
        old: &Piece,
        end: Slice,
        writer: RunWriter<'_>,
    ) -> Result<(), TreeError> {
        let finished = writer.finish();
        let mut new = finished.map_err(|source| self.error("write", source))?;
        // This disk has failed before.
        for piece in &new {
            if let Err(error) = verify(&piece.guide.table, &mut |_| ControlFlow::Continue(())) {
                return Err(self.error("verify", error.into()));
            }
        }
        if end < old.keys.end {
            let mut rest = old.clone();
            // Without the index, a reader passes the earlier rows.
            rest.offsets.start = old.guide.offset_of(&end).unwrap_or(old.offsets.start);
            rest.keys.start = end;
            new.push(rest);
        }
        let table = &old.guide.table;
        let is_old = |piece: &Piece| piece.guide.table.id() == table.id() && piece.keys == old.keys;
        let committed = files.commit(|current| {
            let mut runs = current.runs.clone();
            let run = runs.iter_mut().find(|run| run.pieces.iter().any(is_old));
            let pieces = &mut run.expect("only compaction removes pieces").pieces;
            pieces.retain(|piece| !is_old(piece));
            pieces.extend(new);
            pieces.sort_by(|a, b| a.keys.start.cmp(&b.keys.start));
            assert!(
                pieces.is_sorted_by(|a, b| a.keys.end <= b.keys.start),
                "the pieces of a run never overlap"
            );
            Version::new(runs, current.cursor.clone())
        });
        committed.map_err(|error| self.error("register tables of", error.into()))?;
        if !files.version().has_table(table.id()) {
            tracing::info!(file = %table.path.display(), "replaced a damaged data file");
        }
        Ok(())
    }
}

fn new_writer(files: &Files) -> RunWriter<'_> {
    RunWriter::new(files, Kind::Merged, next_table_bytes(files))
}
