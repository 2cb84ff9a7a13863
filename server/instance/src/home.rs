//! The place where a data directory has last run, by which a copy of it is recognised.

use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::UNIX_EPOCH;
use tandem_config::Config;

/// A place. Each field is only compared with that of another one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Home {
    /// The host name.
    machine: String,
    /// The addresses and the port for clients.
    listener: String,
    /// The path, the inode and the time of its creation.
    directory: String,
}

/// The change of a place between two starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relocation {
    /// The directory has got another address, or has replaced the one at its address.
    None,
    /// Another machine has the same directory, as after a new container, or a copy of the whole volume.
    Unclear,
    /// Another directory runs at another address.
    Copy,
}

impl Home {
    /// Describes the place of this process.
    pub(crate) fn of(config: &Config, directory: &Path) -> Self {
        let machine = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let bound: Vec<String> = config.bind.iter().map(ToString::to_string).collect();
        let announced = config.replica_announce_ip.as_deref().unwrap_or_default();
        Self {
            machine: machine.trim().to_owned(),
            listener: format!("{} {announced}:{}", bound.join(" "), config.client_port()),
            directory: describe(directory).unwrap_or_default(),
        }
    }

    pub(crate) fn relocation_to(&self, next: &Self) -> Relocation {
        let is_same_machine = self.machine == next.machine;
        let is_same_address = is_same_machine && self.listener == next.listener;
        match (self.directory == next.directory, is_same_machine) {
            (true, false) => Relocation::Unclear,
            (false, _) if !is_same_address => Relocation::Copy,
            _ => Relocation::None,
        }
    }
}

/// Identifies the files of a data directory by its lock file, which is never replaced. A copy of them has another
/// identity, wherever it is put. A copy of the whole file system does not.
pub(crate) fn identify_files(directory: &Path) -> Option<String> {
    identify(&directory.join("LOCK"))
}

fn describe(directory: &Path) -> Option<String> {
    let path = directory.canonicalize().ok()?;
    Some(format!("{} {}", path.display(), identify(&path)?))
}

/// Returns the inode of a file, and the time of its creation.
fn identify(path: &Path) -> Option<String> {
    let metadata = path.metadata().ok()?;
    // Some file systems do not store it.
    let created = metadata.created().unwrap_or(UNIX_EPOCH);
    let created_ns = created.duration_since(UNIX_EPOCH).ok()?.as_nanos();
    Some(format!("{} {created_ns}", metadata.ino()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_directory_at_another_address_is_a_copy() {
        let home = |[machine, listener, directory]: [&str; 3]| Home {
            machine: machine.to_owned(),
            listener: listener.to_owned(),
            directory: directory.to_owned(),
        };
        for (next, relocation) in [
            (["a", "1", "x"], Relocation::None),
            (["a", "2", "x"], Relocation::None),
            (["a", "1", "y"], Relocation::None),
            (["b", "1", "x"], Relocation::Unclear),
            (["a", "2", "y"], Relocation::Copy),
            (["b", "1", "y"], Relocation::Copy),
        ] {
            let found = home(["a", "1", "x"]).relocation_to(&home(next));
            assert_eq!(found, relocation, "{next:?}");
        }
    }
}
