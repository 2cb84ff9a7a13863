//! A control group that limits the memory of a server, with its page cache, and its reads from the disk. Needs root.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const ROOT: &str = "/sys/fs/cgroup";

/// A control group. Dropping it removes it, once its processes have ended.
#[derive(Debug)]
pub struct Cgroup {
    /// The directories for memory and for I/O, which are the same in version 2.
    memory: PathBuf,
    io: PathBuf,
    memory_bytes: u64,
}

impl Cgroup {
    /// Creates a group with this much memory.
    pub fn new(memory_bytes: u64) -> Result<Self> {
        let name = format!("tandem-bench-{:08x}", fastrand::u32(..));
        let own = std::fs::read_to_string("/proc/self/cgroup")?;
        let directory = |controller: &str| {
            let marker = format!(":{controller}:/");
            let parent = own.lines().find_map(|line| line.split_once(&marker));
            let parent = parent.map(|(_, path)| Path::new(controller).join(path));
            Path::new(ROOT).join(parent.unwrap_or_default()).join(&name)
        };
        let group = Self {
            memory: directory("memory"),
            io: directory("blkio"),
            memory_bytes,
        };
        for path in [&group.memory, &group.io] {
            std::fs::create_dir_all(path)
                .with_context(|| format!("failed to create `{}`; run as root", path.display()))?;
        }
        let file = group.pick("memory.limit_in_bytes", "memory.max");
        write(&group.memory.join(file), &memory_bytes.to_string())?;
        Ok(group)
    }

    /// Returns the memory limit.
    pub fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    fn pick<T>(&self, version_1: T, version_2: T) -> T {
        if self.memory == self.io {
            version_2
        } else {
            version_1
        }
    }

    /// Returns the words that run a command in this group.
    pub fn wrapper(&self) -> Vec<String> {
        let script =
            r#"echo $$ >"$0/cgroup.procs" && echo $$ >"$1/cgroup.procs" && shift && exec "$@""#;
        let [memory, io] = [&self.memory, &self.io].map(|path| path.display().to_string());
        vec!["sh".into(), "-c".into(), script.into(), memory, io]
    }

    /// Limits the reads per second from the disk that holds `path`, or lifts the limit.
    pub fn limit_reads(&self, path: &Path, iops: Option<u32>) -> Result<()> {
        let device = std::fs::metadata(path)?.dev();
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        let mut disk = PathBuf::from(format!("/sys/dev/block/{major}:{minor}"));
        if disk.join("partition").exists() {
            disk.push("..");
        }
        let disk = std::fs::read_to_string(disk.join("dev"))
            .context("the data is not on a block device; choose another --dir")?;
        let (file, key, none) = self.pick(
            ("blkio.throttle.read_iops_device", "", "0"),
            ("io.max", "riops=", "max"),
        );
        let iops = iops.map_or_else(|| none.to_owned(), |iops| iops.to_string());
        write(&self.io.join(file), &format!("{} {key}{iops}", disk.trim()))
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        for path in [&self.memory, &self.io] {
            drop(std::fs::remove_dir(path));
        }
    }
}

fn write(path: &Path, text: &str) -> Result<()> {
    std::fs::write(path, text).with_context(|| format!("failed to write `{}`", path.display()))
}
