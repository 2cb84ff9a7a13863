//! Whether the disk has room for a second tree.

use crate::disk::Disk;
use crate::error::{ResyncError, StoreError};
use crate::reserve::TABLES_PART;
use std::path::Path;

/// Least space that must stay free for the log and other files.
pub const SPARE_BYTES: u64 = 64 << 20;

/// Returns the space that must stay free beside tables of this size: enough to fill their reserve, and as much again.
pub fn spare_bytes(table_bytes: u64) -> u64 {
    SPARE_BYTES.max(table_bytes / TABLES_PART * 2)
}

/// Fails unless the disk has room for `needed` bytes and the reserve.
pub(super) fn check(disk: &dyn Disk, directory: &Path, needed: u64) -> Result<(), StoreError> {
    let space = disk
        .space(directory)
        .map_err(StoreError::io("ask for the disk's free space"))?;
    compare(space.free_bytes, needed)
}

fn compare(free: u64, needed: u64) -> Result<(), StoreError> {
    let spare = spare_bytes(needed);
    if free >= needed.saturating_add(spare) {
        return Ok(());
    }
    Err(ResyncError::NoSpace {
        needed,
        spare,
        free,
    }
    .into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    #[test]
    fn a_refusal_states_the_needed_and_free_bytes() {
        assert!(compare((10 << 20) + SPARE_BYTES, 10 << 20).is_ok());
        assert!(compare((100 << 30) + SPARE_BYTES, 100 << 30).is_err());
        let error = compare(5_000, 1_000_000).expect_err("refused").to_string();
        assert!(
            error.contains("1000000") && error.contains("5000"),
            "{error}"
        );
    }

    #[test]
    fn a_disk_with_room_is_accepted() {
        let directory = std::env::temp_dir();
        check(&RealDisk, &directory, 1).expect("a byte fits");
        check(&RealDisk, &directory, u64::MAX / 2).expect_err("this never fits");
    }
}
