//! The list of a tree's tables on disk. Replacing `current` commits a new list.
//!
//! ```text
//! current     number of the list u64 | checksum of v<number> u128 | 0
//! v<number>   an `sfa` archive with the section `pieces`
//!
//! pieces      1 if a pass is requested | key of the cursor | run ...
//! run         1 if it is draining | number of pieces | piece ...
//! piece       id | checksum u128 | 0
//!             id | checksum u128 | 1 | first key | end key | first offset | end offset
//! ```
//!
//! Other numbers are varints, and a key begins with its length.

use std::io::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::hidden::ChecksummedWriter;
use lsm_tree::{Checksum, Slice, TableId};
use tandem_merge::codec::{DecodeError, Reader, put_prefixed, put_varint};

use crate::disk::{Disk, RealDisk};
use crate::earlier::tables;

const CURRENT: &str = "current";
const SECTION: &str = "pieces";

/// The entry of a piece.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Listed {
    pub(super) id: TableId,
    pub(super) checksum: Checksum,
    /// `None` for a whole table.
    pub(super) bounds: Option<Bounds>,
}

/// The place of a piece in its table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Bounds {
    pub(super) keys: Range<Slice>,
    pub(super) offsets: Range<u64>,
}

/// The entry of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ListedRun {
    pub(super) pieces: Vec<Listed>,
    pub(super) is_draining: bool,
}

/// The position at which the collection of garbage continues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) key: Slice,
    /// Whether it must go on to the last key, however little garbage there is.
    pub(super) is_requested: bool,
}

impl Default for Cursor {
    fn default() -> Self {
        Self {
            key: Slice::empty(),
            is_requested: false,
        }
    }
}

/// The contents of a list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct List {
    /// The newest run first.
    pub(super) runs: Vec<ListedRun>,
    pub(super) cursor: Cursor,
}

impl List {
    /// Whether a directory has a current list.
    pub(super) fn exists(directory: &Path) -> io::Result<bool> {
        directory.join(CURRENT).try_exists()
    }

    /// Returns the path of a list.
    pub(super) fn path(directory: &Path, number: u64) -> PathBuf {
        directory.join(format!("v{number}"))
    }

    /// Returns the current list and its number. Fails with `InvalidData` if a file is missing or damaged.
    pub(super) fn load(directory: &Path) -> io::Result<(u64, Self)> {
        let read = |path: &Path| {
            let bytes = RealDisk.read(path)?;
            bytes.ok_or_else(|| invalid(path, "is missing"))
        };
        let current = directory.join(CURRENT);
        let pointer = decode_current(&read(&current)?);
        let (number, checksum) = pointer.ok_or_else(|| invalid(&current, "is damaged"))?;
        let path = Self::path(directory, number);
        let bytes = read(&path)?;
        if checksum_of(&bytes)? != checksum {
            return Err(invalid(&path, "is damaged, or `current` beside it"));
        }
        let list = Self::decode(&bytes).ok_or_else(|| invalid(&path, "has an unknown layout"))?;
        Ok((number, list))
    }

    /// Makes this the current list. `number` must be higher than any that the directory has used.
    pub(super) fn store(&self, directory: &Path, number: u64) -> io::Result<()> {
        let bytes = self.encode()?;
        assert!(
            Self::decode(&bytes).as_ref() == Some(self),
            "a list is never written unless it can be read back"
        );
        RealDisk.replace(&Self::path(directory, number), &bytes)?;
        let mut current = number.to_le_bytes().to_vec();
        current.extend(checksum_of(&bytes)?.to_le_bytes());
        current.push(0);
        RealDisk.replace(&directory.join(CURRENT), &current)
    }

    fn encode(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![u8::from(self.cursor.is_requested)];
        put_prefixed(&mut bytes, &self.cursor.key);
        for run in &self.runs {
            bytes.push(u8::from(run.is_draining));
            put_varint(&mut bytes, run.pieces.len() as u64);
            for piece in &run.pieces {
                piece.encode(&mut bytes);
            }
        }
        let mut archive = sfa::Writer::from_writer(io::Cursor::new(Vec::new()));
        archive.start(SECTION)?;
        archive.write_all(&bytes)?;
        let written = archive.into_inner().map_err(io::Error::other)?;
        Ok(written.into_inner())
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let archive = sfa::Reader::from_reader(&mut io::Cursor::new(bytes)).ok()?;
        let section = |name: &str| {
            let entry = archive.toc().section(name.as_bytes())?;
            let rest = bytes.get(usize::try_from(entry.pos()).ok()?..)?;
            rest.get(..usize::try_from(entry.len()).ok()?)
        };
        match section(SECTION) {
            Some(pieces) => Self::decode_pieces(&mut Reader::new(pieces)).ok(),
            None => tables::decode(section(tables::SECTION)?).map(Self::of_whole_tables),
        }
    }

    fn decode_pieces(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let is_requested = reader.byte("request")? == 1;
        let key = reader.prefixed("cursor")?.into();
        let mut runs = Vec::new();
        while !reader.is_empty() {
            let is_draining = reader.byte("draining")? == 1;
            let count = reader.varint("number of pieces")?;
            let pieces = (0..count).map(|_| Listed::decode(reader));
            runs.push(ListedRun {
                pieces: pieces.collect::<Result<_, _>>()?,
                is_draining,
            });
        }
        let cursor = Cursor { key, is_requested };
        Ok(Self { runs, cursor })
    }

    fn of_whole_tables(runs: Vec<Vec<(TableId, Checksum)>>) -> Self {
        let whole = |(id, checksum)| Listed {
            id,
            checksum,
            bounds: None,
        };
        let mut list = Self::default();
        for tables in runs {
            list.runs.push(ListedRun {
                pieces: tables.into_iter().map(whole).collect(),
                is_draining: false,
            });
        }
        list
    }
}

impl Listed {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.id);
        out.extend(self.checksum.into_u128().to_le_bytes());
        out.push(u8::from(self.bounds.is_some()));
        if let Some(Bounds { keys, offsets }) = &self.bounds {
            put_prefixed(out, &keys.start);
            put_prefixed(out, &keys.end);
            put_varint(out, offsets.start);
            put_varint(out, offsets.end);
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let id = reader.varint("table")?;
        let low = u128::from(reader.fixed64("checksum")?);
        let high = u128::from(reader.fixed64("checksum")?);
        let bounds = match reader.byte("bounds")? {
            0 => None,
            _ => Some(Bounds {
                keys: reader.prefixed("first key")?.into()..reader.prefixed("end key")?.into(),
                offsets: reader.varint("first offset")?..reader.varint("end offset")?,
            }),
        };
        Ok(Self {
            id,
            checksum: Checksum::from_raw(high << 64 | low),
            bounds,
        })
    }
}

/// Returns the error for a file that is missing or wrong.
fn invalid(path: &Path, what: &str) -> io::Error {
    let text = format!("`{}` {what}", path.display());
    io::Error::new(io::ErrorKind::InvalidData, text)
}

fn checksum_of(bytes: &[u8]) -> io::Result<u128> {
    let mut sum = ChecksummedWriter::new(io::sink());
    sum.write_all(bytes)?;
    Ok(sum.checksum().into_u128())
}

fn decode_current(bytes: &[u8]) -> Option<(u64, u128)> {
    let (number, rest) = bytes.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let number = u64::from_le_bytes(*number);
    let checksum = u128::from_le_bytes(*checksum);
    (rest == [0]).then_some((number, checksum))
}
