//! A volume of a given size or speed: ext4 on a loop device. Needs root.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use rustix::fs::{MemfdFlags, memfd_create};
use tandem_e2e::process::{Mount, ScratchDirectory, output_of};

use super::device::Device;

/// Size of a slow volume. Only the blocks that are written take memory.
const SLOW_BYTES: u64 = 8 << 30;

/// A mounted volume. Dropping it also releases the loop device and its file.
#[derive(Debug)]
pub struct Volume {
    // Declared before the directory, which contains the mount point.
    mount: Mount,
    _device: Option<Device>,
    _directory: ScratchDirectory,
}

impl Volume {
    /// Makes a volume in a file under `parent`, or under the system's temporary directory.
    pub fn new(parent: Option<&Path>, bytes: u64) -> Result<Self> {
        let directory = ScratchDirectory::new(parent)?;
        let image = directory.path().join("image").display().to_string();
        output_of(Command::new("fallocate").args(["--length", &bytes.to_string(), &image]))?;
        format(&image)?;
        Self::mount(&image, None, directory)
    }

    /// Makes a volume in memory, on a [`Device`] whose writes take `write_time`.
    pub fn slow(parent: Option<&Path>, write_time: Duration) -> Result<Self> {
        let directory = ScratchDirectory::new(parent)?;
        let memory = File::from(memfd_create("image", MemfdFlags::CLOEXEC)?);
        memory.set_len(SLOW_BYTES)?;
        let image = format!("/proc/{}/fd/{}", std::process::id(), memory.as_raw_fd());
        format(&image)?;
        let device = Device::new(&image, write_time, &directory.path().join("device"))?;
        Self::mount(&device.file(), Some(device), directory)
    }

    fn mount(image: &str, device: Option<Device>, directory: ScratchDirectory) -> Result<Self> {
        let mount = Mount::new(&["-o", "loop", image], &directory.path().join("volume"))?;
        let source = output_of(
            Command::new("findmnt")
                .args(["-no", "SOURCE"])
                .arg(mount.path()),
        )?;
        // Otherwise, the page cache would hold the data a second time, as pages of the image, and writes would not overlap.
        output_of(Command::new("losetup").args(["--direct-io=on", source.trim()]))?;
        Ok(Self {
            mount,
            _device: device,
            _directory: directory,
        })
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        self.mount.path()
    }
}

fn format(image: &str) -> Result<()> {
    let layout = "-b 4096 -m 0 -E nodiscard,lazy_itable_init=0".split(' ');
    output_of(Command::new("mkfs.ext4").args(layout).arg(image)).map(drop)
}
