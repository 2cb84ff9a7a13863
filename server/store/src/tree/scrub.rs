//! Compares the files of a tree with their checksums.
//!
//! A pass verifies the tables that existed at its beginning, in the order of their ids. It stores its progress, so a
//! restart repeats only the table that was being read. Any finding of damage discards that progress.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Arc, Weak};

use crate::hidden::ChecksummedWriter;
use lsm_tree::{Table, TableId};
use serde::{Deserialize, Serialize};

use super::files::Files;
use super::guide::Guide;
use super::rows::Rows;
use super::{Tree, TreeError};
use crate::checked_json;
use crate::disk::RealDisk;

const STEP_BYTES: usize = 256 << 10;
/// Alignment of buffers for reads that bypass the page cache.
const ALIGNMENT: usize = 4 << 10;

/// Is told the size of each read, and waits to limit the rate. It can end the scrub.
pub type Pace<'p> = dyn FnMut(usize) -> ControlFlow<()> + 'p;

/// An unfinished pass.
#[derive(Serialize, Deserialize)]
struct Pass {
    /// Ids of the tables that are left.
    left: Range<TableId>,
    /// The mark that the tree had when the pass began.
    damage: Option<String>,
}

impl Pass {
    /// Returns the tables that are left, in order. They are not held, so that compactions can free them.
    fn tables(&self, files: &Files) -> BTreeMap<TableId, Weak<Guide>> {
        let version = files.version();
        let left = version
            .tables()
            .filter(|it| self.left.contains(&it.table.id()));
        left.map(|it| (it.table.id(), Arc::downgrade(it))).collect()
    }
}

impl Tree {
    /// Reads all files, or those that an unfinished pass has left. Damage marks the tree. A pass removes an earlier
    /// mark if no damage was found from its beginning to its end.
    pub(crate) fn scrub(&self, pace: &mut Pace<'_>) -> Result<ControlFlow<()>, TreeError> {
        let Some(Rows::Files { files, .. }) = self.rows.get() else {
            return Ok(ControlFlow::Continue(()));
        };
        let findings = self.health.findings();
        let fail = |error: io::Error| self.error("verify", error.into());
        files.check_list().map_err(fail)?;
        let mut pass = self.next_pass(files);
        let mut unsaved_bytes = 0;
        for guide in pass.tables(files).values().filter_map(Weak::upgrade) {
            if !files.version().has_table(guide.table.id()) {
                continue;
            }
            pass.left.start = guide.table.id();
            if unsaved_bytes >= STEP_BYTES as u64 {
                self.store_pass(&pass, findings);
                unsaved_bytes = 0;
            }
            let verified = verify(&guide.table, pace).inspect_err(|_| guide.suspect());
            // A repair may have replaced the table meanwhile.
            if verified.is_err() && !files.version().has_table(guide.table.id()) {
                continue;
            }
            if verified.map_err(fail)?.is_break() {
                self.store_pass(&pass, findings);
                return Ok(ControlFlow::Break(()));
            }
            unsaved_bytes += guide.table.metadata.file_size;
        }
        self.health.forget_scrub();
        if pass.damage.is_some() {
            self.health.clear(findings);
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Returns the stored pass if it began under the current mark, and otherwise a new one.
    fn next_pass(&self, files: &Files) -> Pass {
        let damage = self.damage();
        if let Ok(Some(stored)) = checked_json::load::<Pass>(&RealDisk, &self.health.scrub_path())
            && stored.damage == damage
        {
            return stored;
        }
        let end = files.version().tables().map(|it| it.table.id() + 1).max();
        Pass {
            left: 0..end.unwrap_or(0),
            damage,
        }
    }

    /// Stores the progress of a pass that began at this number of findings, unless there have been more.
    fn store_pass(&self, pass: &Pass, findings: u64) {
        if self.health.findings() == findings {
            // After a failure, a restart only repeats some tables.
            drop(checked_json::store_unsynced(
                &self.health.scrub_path(),
                pass,
            ));
        }
        // Damage may have been found during the write.
        if self.health.findings() != findings {
            self.health.forget_scrub();
        }
    }
}

/// Compares the file of a table with its checksum.
pub(super) fn verify(table: &Table, pace: &mut Pace<'_>) -> io::Result<ControlFlow<()>> {
    let path = &*table.path;
    let mut space = vec![0; STEP_BYTES + ALIGNMENT];
    let start = space.as_ptr().align_offset(ALIGNMENT);
    let buffer = &mut space[start..start + STEP_BYTES];
    let file = open_uncached(path, buffer)?;
    let (mut sum, mut offset) = (ChecksummedWriter::new(io::sink()), 0);
    let length = file.metadata()?.len();
    while offset < length
        && let count @ 1.. = file.read_at(buffer, offset)?
    {
        sum.write_all(&buffer[..count])?;
        offset += count as u64;
        if pace(count).is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    if sum.checksum() == table.checksum() {
        return Ok(ControlFlow::Continue(()));
    }
    let text = format!("`{}` has a wrong checksum", path.display());
    Err(io::Error::new(io::ErrorKind::InvalidData, text))
}

/// Bypasses the page cache if the file system allows it. The cache would hide damage on the device, and would lose the
/// pages that clients need.
fn open_uncached(path: &Path, buffer: &mut [u8]) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let direct = options.read(true).custom_flags(libc::O_DIRECT).open(path);
    let direct = direct.and_then(|file| file.read_at(&mut buffer[..ALIGNMENT], 0).map(|_| file));
    direct.or_else(|_| File::open(path))
}
