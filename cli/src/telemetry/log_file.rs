//! A log file that is rolled by size and by age: `NAME` becomes `NAME.1`, which becomes `NAME.2`, and so on.
//!
//! Another program may rotate it too. It is then opened again, without a signal.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use tandem_hub::config::Rolling;
use tandem_operator_core::system::output::Output;

/// Number of rolled files that are kept.
const ROLLED_MAX: u32 = 9;

pub(super) struct LogFile {
    path: PathBuf,
    rolling: Rolling,
    output: Output<File>,
    /// The device and the inode of the open file.
    id: (u64, u64),
    bytes: u64,
    begun: SystemTime,
}

impl LogFile {
    /// Opens a file for appending.
    pub(super) fn open(path: &Path, rolling: Rolling) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        let file = options.create(true).append(true).mode(0o600).open(path)?;
        let metadata = file.metadata()?;
        Ok(Self {
            path: path.to_owned(),
            rolling,
            output: Output::new(file),
            id: (metadata.dev(), metadata.ino()),
            bytes: metadata.len(),
            begun: metadata.created().unwrap_or_else(|_| SystemTime::now()),
        })
    }

    /// Writes a line, to a new file if this one has reached a limit. Returns whether it was written.
    pub(super) fn put(&mut self, line: &str, now: SystemTime) -> bool {
        if self.is_moved()
            && let Ok(next) = Self::open(&self.path, self.rolling)
        {
            *self = next;
        }
        let Rolling { bytes_max, age_max } = self.rolling;
        let age = now.duration_since(self.begun).unwrap_or_default();
        let is_due = bytes_max.is_some_and(|max| self.bytes + line.len() as u64 > max)
            || age_max.is_some_and(|max| age >= max);
        // If no new file can be created, the line goes to the old one, and the next line tries again.
        if is_due
            && self.bytes > 0
            && let Ok(next) = self.roll()
        {
            *self = Self { begun: now, ..next };
        }
        self.bytes += line.len() as u64;
        self.output.put(line)
    }

    /// Whether the path no longer leads to the open file.
    fn is_moved(&self) -> bool {
        !std::fs::metadata(&self.path).is_ok_and(|it| (it.dev(), it.ino()) == self.id)
    }

    fn roll(&self) -> io::Result<Self> {
        let name = |number: u32| match number {
            0 => self.path.clone(),
            _ => self.path.with_added_extension(number.to_string()),
        };
        // Only the files before the first free name move, so a repeated attempt deletes nothing.
        let free = (0..ROLLED_MAX).find(|number| !name(*number).is_file());
        for number in (0..free.unwrap_or(ROLLED_MAX)).rev() {
            std::fs::rename(name(number), name(number + 1))?;
        }
        Self::open(&self.path, self.rolling)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Writes each line at its offset in seconds, and returns the contents of the files, newest first.
    fn files(rolling: Rolling, lines: &[(u64, &str)]) -> Vec<String> {
        let directory = tempfile::tempdir().unwrap();
        let mut file = LogFile::open(&directory.path().join("log"), rolling).unwrap();
        let now = file.begun;
        for (seconds, line) in lines {
            assert!(file.put(line, now + Duration::from_secs(*seconds)));
        }
        let entries = std::fs::read_dir(directory.path()).unwrap();
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        let read = |path| std::fs::read_to_string(path).unwrap();
        paths.iter().map(read).collect()
    }

    #[test]
    fn a_full_file_is_rolled_and_the_oldest_is_deleted() {
        let rolling = Rolling {
            bytes_max: Some(4),
            age_max: None,
        };
        let lines = [(0, "a\n"), (0, "b\n"), (0, "longer\n"), (0, "c\n")];
        assert_eq!(files(rolling, &lines), ["c\n", "longer\n", "a\nb\n"]);
        assert_eq!(files(rolling, &[(0, "full\n"); 20]), ["full\n"; 10]);
    }

    #[test]
    fn a_file_that_another_program_has_renamed_or_replaced_is_opened_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let mut file = LogFile::open(&path, Rolling::default()).unwrap();
        for (rotated, is_replaced) in [("log.1", false), ("log.2", true)] {
            std::fs::rename(&path, directory.path().join(rotated)).unwrap();
            if is_replaced {
                File::create(&path).unwrap();
            }
            assert!(file.put(rotated, SystemTime::now()));
            assert_eq!(std::fs::read_to_string(&path).unwrap(), rotated);
        }
    }

    #[test]
    fn an_old_file_is_rolled() {
        let rolling = Rolling {
            bytes_max: None,
            age_max: Some(Duration::from_secs(10)),
        };
        let lines = [(0, "a\n"), (9, "b\n"), (10, "c\n"), (19, "d\n")];
        assert_eq!(files(rolling, &lines), ["c\nd\n", "a\nb\n"]);
    }
}
