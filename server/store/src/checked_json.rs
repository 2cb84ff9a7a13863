//! Small JSON files whose first member is a checksum of the rest.
//!
//! Earlier releases ignore that member, and their files are read without it.

use std::io;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::disk::{Disk, RealDisk, temporary_of};

const OPENING: &str = "{\n  \"checksum\": \"";

fn head_of(rest: &[u8]) -> String {
    format!("{OPENING}{:08x}\",", crc32c::crc32c(rest))
}

/// Encodes a value. Only an object with members gets a checksum.
pub fn encode(value: &impl Serialize) -> io::Result<Vec<u8>> {
    let plain = serde_json::to_vec_pretty(value)?;
    Ok(
        match plain.strip_prefix(b"{").filter(|rest| *rest != b"}") {
            Some(rest) => [head_of(rest).as_bytes(), rest].concat(),
            None => plain,
        },
    )
}

/// Decodes a value. All errors are of the kind `InvalidData`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let parts = bytes.split_at_checked(head_of(&[]).len());
    let is_wrong = |(head, rest): (&[u8], &[u8])| {
        head.starts_with(OPENING.as_bytes()) && head != head_of(rest).as_bytes()
    };
    if parts.is_some_and(is_wrong) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "wrong checksum"));
    }
    serde_json::from_slice(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Returns the replacement of a file, if a crash has left a whole one under its temporary name.
fn read_replacement(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let is_intact = |bytes: &Vec<u8>| {
        let parts = bytes.split_at_checked(head_of(&[]).len());
        parts.is_some_and(|(head, rest)| head == head_of(rest).as_bytes())
    };
    let file = match disk.open(&temporary_of(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut bytes = vec![0; file.len()? as usize];
    file.read_at(0, &mut bytes)?;
    Ok(Some(bytes).filter(is_intact))
}

/// Reads a file. Returns `None` if it does not exist.
pub fn load<T: DeserializeOwned>(disk: &dyn Disk, path: &Path) -> io::Result<Option<T>> {
    let bytes = match read_replacement(disk, path)? {
        None => disk.read(path)?,
        replacement => replacement,
    };
    bytes.map(|bytes| decode(&bytes)).transpose()
}

/// Replaces files of one directory with an object, atomically and durably. That takes the time of one sync.
pub fn store(disk: &dyn Disk, paths: &[&Path], value: &impl Serialize) -> io::Result<()> {
    for path in paths {
        // It may be the only file with the last value, and the next one is written under its name.
        if read_replacement(disk, path)?.is_some() {
            let temporary = temporary_of(path);
            disk.open(&temporary)?.sync()?;
            disk.rename(&temporary, path)?;
        }
    }
    disk.replace_checked(paths, &encode(value)?)
}

/// Replaces a file without syncing it, for state whose loss only repeats work.
pub fn store_unsynced(path: &Path, value: &impl Serialize) -> io::Result<()> {
    RealDisk.replace_unsynced(path, &encode(value)?)
}

/// Writes a file again unless it has exactly this value. Returns whether it did.
pub fn mend(disk: &dyn Disk, path: &Path, value: &impl Serialize) -> io::Result<bool> {
    let bytes = encode(value)?;
    if disk.read(path).is_ok_and(|it| it.as_ref() == Some(&bytes)) {
        return Ok(false);
    }
    store(disk, &[path], value).map(|()| true)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    type Value = BTreeMap<String, serde_json::Value>;

    #[test]
    fn no_flipped_bit_changes_a_value_unnoticed() {
        let bytes = encode(&serde_json::json!({"epoch": 17})).unwrap();
        assert_eq!(decode::<Value>(&bytes).unwrap()["epoch"], 17);
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            if let Ok(read) = decode::<Value>(&damaged) {
                assert_eq!(read["epoch"], 17, "bit {bit}");
            }
        }
    }

    #[test]
    fn a_replacement_that_a_crash_has_left_counts_only_if_it_is_whole() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state.json");
        let epoch = || load::<Value>(&RealDisk, &path).unwrap().unwrap()["epoch"].clone();
        let put = |epoch: u8| store(&RealDisk, &[&path], &serde_json::json!({"epoch": epoch}));
        put(1).unwrap();
        let next = encode(&serde_json::json!({"epoch": 2})).unwrap();
        for length in 0..=next.len() {
            std::fs::write(temporary_of(&path), &next[..length]).unwrap();
            assert_eq!(epoch(), if length < next.len() { 1 } else { 2 });
        }
        put(3).unwrap();
        assert_eq!(epoch(), 3);
        assert!(!temporary_of(&path).exists());
    }

    #[test]
    fn a_file_of_an_earlier_release_is_read() {
        assert_eq!(decode::<Value>(b"{\"epoch\": 3}").unwrap()["epoch"], 3);
    }
}
