//! Compares the files of a tree with their checksums.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use lsm_tree::checksum::ChecksummedWriter;
use lsm_tree::{Table, TableId};

use super::files::Files;
use super::guide::Guide;
use super::rows::Rows;
use super::{Tree, TreeError};

const STEP_BYTES: usize = 256 << 10;
/// Alignment of buffers for reads that bypass the page cache.
const ALIGNMENT: usize = 4 << 10;

/// Is told the size of each read, and waits to limit the rate. It can end the scrub.
pub type Pace<'p> = dyn FnMut(usize) -> ControlFlow<()> + 'p;

impl Tree {
    /// Reads all files. Damage marks the tree, and a pass without any removes an earlier mark.
    pub(crate) fn scrub(&self, pace: &mut Pace<'_>) -> Result<(), TreeError> {
        let Some(Rows::Files { files, .. }) = self.rows.get() else {
            return Ok(());
        };
        let was_damaged = self.damage().is_some();
        let fail = |error: io::Error| self.error("verify", error.into());
        files.check_list().map_err(fail)?;
        let ids: Vec<_> = (files.version().tables()).map(|it| it.table.id()).collect();
        // Only one table is held at a time, so that compactions can free the others.
        for guide in ids.into_iter().filter_map(|id| find(files, id)) {
            if verify(&guide.table, pace).map_err(fail)?.is_break() {
                return Ok(());
            }
        }
        if was_damaged {
            self.health.clear();
        }
        Ok(())
    }
}

fn find(files: &Files, id: TableId) -> Option<Arc<Guide>> {
    let version = files.version();
    version.tables().find(|it| it.table.id() == id).cloned()
}

fn verify(table: &Table, pace: &mut Pace<'_>) -> io::Result<ControlFlow<()>> {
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
