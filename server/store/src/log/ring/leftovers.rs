//! The files of the ring that a crash has left.

use super::lap::{entries, paths_in};
use crate::disk::Disk;
use crate::log::piece::Piece;
use std::io;
use std::path::{Path, PathBuf};
use tandem_merge::codec::Reader;

/// The paths and the contents of those files.
pub(crate) struct Leftovers(Vec<(PathBuf, Vec<u8>)>);

impl Leftovers {
    pub(crate) fn read(disk: &dyn Disk, directory: &Path) -> io::Result<Self> {
        let mut files = Vec::new();
        for path in paths_in(directory) {
            files.extend(disk.read(&path)?.map(|bytes| (path, bytes)));
        }
        Ok(Self(files))
    }

    /// Returns the pieces in order of their databases and LSNs. They may overlap, and then have the same bytes.
    pub(crate) fn pieces(&self) -> io::Result<Vec<Piece<'_>>> {
        let mut pieces = Vec::new();
        for entry in self.0.iter().flat_map(|(_, bytes)| entries(bytes)) {
            let mut reader = Reader::new(entry);
            while !reader.is_empty() {
                pieces.push(Piece::decode(&mut reader).map_err(io::Error::other)?);
            }
        }
        pieces.retain(|piece| !piece.bytes.is_empty());
        pieces.sort_by_key(|piece| (piece.database, piece.start));
        Ok(pieces)
    }

    /// Removes the files, once all logs have been recovered.
    pub(crate) fn remove(self, disk: &dyn Disk) -> io::Result<()> {
        self.0.iter().try_for_each(|(path, _)| disk.remove(path))
    }
}
