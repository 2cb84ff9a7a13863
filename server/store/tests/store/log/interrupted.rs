//! Recovery that is interrupted by a power loss after any of its steps.

use super::remembering::{RememberingLog, read_back, read_through};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tandem_sim::disk::{Crash, SimDisk};
use tandem_store::Lsn;
use tandem_store::disk::{Disk, DiskFile};
use tandem_store::log::Known;

/// A disk that fails all writes after a given number.
struct FailingDisk {
    disk: SimDisk,
    left: Arc<AtomicUsize>,
}

struct FailingFile {
    file: Arc<dyn DiskFile>,
    left: Arc<AtomicUsize>,
}

fn spend(left: &AtomicUsize) -> io::Result<()> {
    left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
        left.checked_sub(1)
    })
    .map(|_| ())
    .map_err(|_| io::Error::other("the power is gone"))
}

impl DiskFile for FailingFile {
    fn append(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        spend(&self.left)?;
        self.file.append(offset, bytes)
    }
    fn sync(&self) -> io::Result<()> {
        spend(&self.left)?;
        self.file.sync()
    }
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buffer)
    }
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn truncate(&self, length: u64) -> io::Result<()> {
        spend(&self.left)?;
        self.file.truncate(length)
    }
}

impl FailingDisk {
    fn file(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let left = Arc::clone(&self.left);
        Arc::new(FailingFile { file, left })
    }
}

impl Disk for FailingDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        spend(&self.left)?;
        Ok(self.file(self.disk.create(path)?))
    }
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(self.disk.open(path)?))
    }
    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        self.disk.list(directory)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        spend(&self.left)?;
        self.disk.remove(path)
    }
    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        spend(&self.left)?;
        self.disk.sync_directory(directory)
    }
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir(path)
    }
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        self.disk.read(path)
    }
    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        spend(&self.left)?;
        self.disk.replace(path, bytes)
    }
}

/// Returns a crashed subject of several segments, most of them unsynced.
fn crashed(round: usize, how: Crash) -> RememberingLog {
    let mut numbers = fastrand::Rng::with_seed(round as u64 * 977 + 11);
    let mut subject = RememberingLog::open(&SimDisk::default(), 600);
    for at in 0..12 {
        let length = [10, 200, 500][numbers.usize(..3)];
        subject.append(numbers.usize(..3) as u32, length);
        if at == round % 5 {
            subject.sync();
        } else {
            subject.flush().unwrap();
        }
    }
    subject.disk.crash(how, &mut |count| numbers.usize(..count));
    subject
}

#[test]
fn a_recovery_that_is_interrupted_after_any_step_is_completed_by_the_next() {
    let mut numbers = fastrand::Rng::with_seed(5);
    let (mut ended, mut most) = (0, 0);
    for round in 0..300 {
        let how = [Crash::Power, Crash::Process][round % 2];
        for steps in 0.. {
            let subject = crashed(round, how);
            let disk = subject.disk.clone();
            let safe = subject.count_upto(subject.log.durable());
            let ending: Arc<dyn Disk> = Arc::new(FailingDisk {
                disk: disk.clone(),
                left: Arc::new(AtomicUsize::new(steps)),
            });
            let case = format!("round {round}, {how:?}, ended after {steps} steps");
            let done = match read_through(&ending, Known::default()) {
                Ok((found, _)) => Some(found.len()),
                Err(_) => None,
            };
            disk.crash(Crash::Power, &mut |count| numbers.usize(..count));
            let mut next = RememberingLog::open(&disk, 600);
            assert_eq!(next.recovered.corruptions, [], "{case}");
            assert!(subject.appended.starts_with(&next.appended), "{case}");
            let kept = done.unwrap_or(safe);
            assert!(next.appended.len() >= kept, "{case}: {kept} were durable");
            for _ in 0..5 {
                next.append(1, 300);
            }
            next.sync();
            disk.crash(Crash::Power, &mut |count| numbers.usize(..count));
            let (found, recovered) = read_back(&disk, Lsn::ZERO).unwrap();
            assert_eq!(found, next.appended, "{case}");
            assert_eq!(recovered.corruptions, [], "{case}");
            if done.is_some() {
                most = most.max(steps);
                break;
            }
            ended += 1;
        }
    }
    assert!(
        ended > 1_000 && most > 10,
        "{ended} ended, at most {most} steps"
    );
}
