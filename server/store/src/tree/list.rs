//! The list of a tree's tables on disk. Replacing `current` commits a new list.
//!
//! ```text
//! current     number of the list u64 | checksum of v<number> u128 | 0
//! v<number>   an `sfa` archive with `tables` or `runs`, `replaced`, and the sections that lsm-tree expects
//!
//! tables      7 | for each level: number of runs u8 | run ...
//! runs        run ...
//! run         number of tables u32 | for each: id u64 | 0 | checksum u128 | sequence number u64
//! replaced    bytes u64
//! ```
//!
//! `tables` is the layout of lsm-tree, which releases up to 0.1.0 read. A list with too many runs for its counts has
//! `runs` instead, which those releases refuse without removing a file.

use std::io::{self, Cursor, Write as _};
use std::path::{Path, PathBuf};

use lsm_tree::checksum::ChecksummedWriter;
use lsm_tree::{Checksum, SeqNo, TableId};

use crate::disk::{Disk, RealDisk};

const CURRENT: &str = "current";
/// Number of levels in `tables`.
const LEVELS: u8 = 7;
/// Sections without which lsm-tree does not open a tree.
const FIXED_SECTIONS: [(&str, &[u8]); 6] = [
    ("format_version", &[3]),
    ("tree_type", &[0]),
    ("level_count", &[LEVELS]),
    ("filter_hash_type", &[0]),
    ("blob_files", &[0; 4]),
    ("blob_gc_stats", &[0; 4]),
];

/// The entry of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Listed {
    pub(super) id: TableId,
    pub(super) checksum: Checksum,
    /// Is added to the sequence number of each row.
    pub(super) sequence: SeqNo,
}

/// The contents of a list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct List {
    /// The tables of each run in the order of their keys, the newest run first. No run is empty.
    pub(super) runs: Vec<Vec<Listed>>,
    /// Estimated size of the rows that newer runs have replaced. Releases up to 0.1.0 do not store it.
    pub(super) replaced_bytes: Option<u64>,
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
        let mut archive = sfa::Writer::from_writer(Cursor::new(Vec::new()));
        for (name, bytes) in FIXED_SECTIONS {
            archive.start(name)?;
            archive.write_all(bytes)?;
        }
        // lsm-tree allows several runs only in the first level.
        let (newer, oldest) = self.runs.split_at(self.runs.len().saturating_sub(1));
        if let Ok(count) = u8::try_from(newer.len()) {
            archive.start("tables")?;
            archive.write_all(&[LEVELS, count])?;
            archive.write_all(&encode_runs(newer))?;
            archive.write_all(&[0; LEVELS as usize - 2])?;
            archive.write_all(&[u8::from(!oldest.is_empty())])?;
            archive.write_all(&encode_runs(oldest))?;
        } else {
            archive.start("runs")?;
            archive.write_all(&encode_runs(&self.runs))?;
        }
        if let Some(bytes) = self.replaced_bytes {
            archive.start("replaced")?;
            archive.write_all(&bytes.to_le_bytes())?;
        }
        let written = archive.into_inner().map_err(io::Error::other)?;
        Ok(written.into_inner())
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let archive = sfa::Reader::from_reader(&mut Cursor::new(bytes)).ok()?;
        let section = |name: &str| {
            let entry = archive.toc().section(name.as_bytes())?;
            let rest = bytes.get(usize::try_from(entry.pos()).ok()?..)?;
            rest.get(..usize::try_from(entry.len()).ok()?)
        };
        let runs = match section("runs") {
            Some(mut rest) => {
                let mut runs = Vec::new();
                while !rest.is_empty() {
                    runs.push(decode_run(&mut rest)?);
                }
                runs
            }
            None => decode_levels(section("tables")?)?,
        };
        let replaced = section("replaced").and_then(|mut rest| take(&mut rest));
        Some(Self {
            runs,
            replaced_bytes: replaced.map(u64::from_le_bytes),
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

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*taken)
}

fn decode_current(mut rest: &[u8]) -> Option<(u64, u128)> {
    let number = u64::from_le_bytes(take(&mut rest)?);
    let checksum = u128::from_le_bytes(take(&mut rest)?);
    (rest == [0]).then_some((number, checksum))
}

fn encode_runs(runs: &[Vec<Listed>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for run in runs {
        let count = u32::try_from(run.len()).expect("each table of a run is a file");
        bytes.extend(count.to_le_bytes());
        for table in run {
            bytes.extend(table.id.to_le_bytes());
            bytes.push(0);
            bytes.extend(table.checksum.into_u128().to_le_bytes());
            bytes.extend(table.sequence.to_le_bytes());
        }
    }
    bytes
}

fn decode_run(rest: &mut &[u8]) -> Option<Vec<Listed>> {
    let count = u32::from_le_bytes(take(rest)?);
    let mut run = Vec::new();
    for _ in 0..count {
        let id = u64::from_le_bytes(take(rest)?);
        if take(rest)? != [0] {
            return None;
        }
        run.push(Listed {
            id,
            checksum: Checksum::from_raw(u128::from_le_bytes(take(rest)?)),
            sequence: u64::from_le_bytes(take(rest)?),
        });
    }
    (!run.is_empty()).then_some(run)
}

/// Decodes `tables`. Releases up to 0.1.0 wrote only the lowest byte of the number of runs in the first level, so this
/// adds 256 runs at a time until the other levels end with the section.
fn decode_levels(mut rest: &[u8]) -> Option<Vec<Vec<Listed>>> {
    let [LEVELS, lowest_byte] = take(&mut rest)? else {
        return None;
    };
    let mut runs = Vec::new();
    let mut count = usize::from(lowest_byte);
    loop {
        while runs.len() < count {
            runs.push(decode_run(&mut rest)?);
        }
        if let Some(older) = decode_lower_levels(rest) {
            runs.extend(older);
            return Some(runs);
        }
        count += 256;
    }
}

fn decode_lower_levels(mut rest: &[u8]) -> Option<Vec<Vec<Listed>>> {
    let mut runs = Vec::new();
    for _ in 1..LEVELS {
        let [count] = take(&mut rest)?;
        for _ in 0..count {
            runs.push(decode_run(&mut rest)?);
        }
    }
    rest.is_empty().then_some(runs)
}
