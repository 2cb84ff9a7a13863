//! The machine of a whole `tandem local`: ext4 on a loop device, and a boot id. It needs root and its own mounts.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tandem_e2e::client::wait_for;
use tandem_e2e::process::{Mount, ScratchDirectory, output_of};
use tandem_e2e::story::Local;
use tandem_e2e::story::local::send;
use tandem_support::child;

use crate::support::HEAL_TIMEOUT;

/// The image is sparse.
const DISK_BYTES: u64 = 4 << 30;
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// The file whose creation commits the journal. The next boot removes it.
const JOURNAL_MARK: &str = "journal";
/// Time without a write after which the device counts as idle. It exceeds the resolution of a file's times.
const IDLE_TIME: Duration = Duration::from_millis(50);

pub(super) struct Machine {
    /// The disk and the boot id, while there is power.
    mounts: Vec<Mount>,
    data: PathBuf,
    directory: ScratchDirectory,
}

impl Machine {
    /// Mounts an empty disk at `data`.
    pub(super) fn boot(data: &Path) -> Result<Self> {
        ensure!(child::is_child(), "the test has no mounts of its own");
        let mut machine = Self {
            mounts: Vec::new(),
            data: data.to_owned(),
            directory: ScratchDirectory::new(None)?,
        };
        File::create(machine.image())?.set_len(DISK_BYTES)?;
        output_of(Command::new("mkfs.ext4").arg("-q").arg(machine.image()))?;
        machine.power_on()?;
        std::fs::remove_dir(data.join("lost+found"))?;
        Ok(machine)
    }

    /// Ends all processes at one moment, loses what they have not synced, and boots again. `keeps_journal` saves the
    /// latest names and sizes of files, as if the file system had just committed them.
    pub(super) fn cut_power(&mut self, local: &mut Local, keeps_journal: bool) -> Result<()> {
        let signal_servers = |local: &Local, signal| {
            for pid in local.server_processes() {
                // The process may have exited in the meantime.
                send(pid, signal).ok();
            }
        };
        // The runtime has the Services. If it stopped first, the servers would finish all writes.
        stop_at_once(&local.server_processes());
        local.freeze_operator()?;
        signal_servers(local, Signal::STOP);
        if keeps_journal {
            // The sync of a new file commits the journal, but not the data of other files.
            File::create(self.data.join(JOURNAL_MARK))?.sync_all()?;
        }
        let copy = self.copy_device()?;
        local.kill_runtime();
        self.mounts.clear();
        wait_for("the end of the mount", HEAL_TIMEOUT, || {
            signal_servers(local, Signal::KILL);
            let devices = output_of(Command::new("losetup").arg("-j").arg(self.image()))?;
            Ok(devices.trim().is_empty().then_some(()))
        })?;
        std::fs::rename(copy, self.image())?;
        self.power_on()
    }

    fn image(&self) -> String {
        format!("{}/disk", self.directory.path().display())
    }

    fn power_on(&mut self) -> Result<()> {
        let boot_id = format!("{}/boot-id", self.directory.path().display());
        std::fs::write(&boot_id, format!("boot-{}\n", fastrand::u64(..)))?;
        self.mounts = vec![
            Mount::new(&["-o", "loop,noinit_itable", &self.image()], &self.data)?,
            Mount::new(&["--bind", &boot_id], Path::new(BOOT_ID))?,
        ];
        std::fs::remove_file(self.data.join(JOURNAL_MARK)).ok();
        Ok(())
    }

    /// Copies what the device has at one moment, which leaves out the page cache. Returns the path of the copy.
    fn copy_device(&self) -> Result<String> {
        let copy = format!("{}.cut", self.image());
        let changed = || std::fs::metadata(self.image())?.modified();
        wait_for("a copy without writes meanwhile", HEAL_TIMEOUT, || {
            let before = changed()?;
            ensure!(before.elapsed()? >= IDLE_TIME, "the device is not idle");
            output_of(Command::new("cp").args(["--sparse=auto", &self.image(), &copy]))?;
            Ok((changed()? == before).then_some(()))
        })?;
        Ok(copy)
    }
}

/// Unlike [`send`], it does not wait for one process before it signals the next.
fn stop_at_once(processes: &[u32]) {
    for pid in processes.iter().filter_map(|it| Pid::from_raw(*it as i32)) {
        kill_process(pid, Signal::STOP).ok();
    }
}
