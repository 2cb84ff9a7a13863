//! A volume of a given size: ext4 on a loop device. Needs root.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use tandem_e2e::process::{Mount, ScratchDirectory, output_of};

/// A mounted volume. Dropping it also releases the loop device and its file.
#[derive(Debug)]
pub struct Volume {
    // Declared before the directory, which contains the mount point.
    mount: Mount,
    _directory: ScratchDirectory,
}

impl Volume {
    /// Makes a volume in a file under `parent`, or under the system's temporary directory.
    pub fn new(parent: Option<&Path>, bytes: u64) -> Result<Self> {
        let directory = ScratchDirectory::new(parent)?;
        let image = directory.path().join("image").display().to_string();
        output_of(Command::new("fallocate").args(["--length", &bytes.to_string(), &image]))?;
        let layout = [
            "-b",
            "4096",
            "-m",
            "0",
            "-E",
            "nodiscard,lazy_itable_init=0",
        ];
        output_of(Command::new("mkfs.ext4").args(layout).arg(&image))?;
        let mount = Mount::new(&["-o", "loop", &image], &directory.path().join("volume"))?;
        let device = output_of(
            Command::new("findmnt")
                .args(["-no", "SOURCE"])
                .arg(mount.path()),
        )?;
        // Otherwise, the page cache would hold the data a second time, as pages of the image.
        output_of(Command::new("losetup").args(["--direct-io=on", device.trim()]))?;
        Ok(Self {
            mount,
            _directory: directory,
        })
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        self.mount.path()
    }
}
