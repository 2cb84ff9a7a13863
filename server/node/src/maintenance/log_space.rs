//! Limits the space for logs, which are kept for absent receivers. Beyond the limit the oldest log
//! is purged, and receivers that need it have to take a full resync.
//!
//! The limit is a fraction of the space that would be free without logs, not of the volume. It is
//! therefore also suitable for small or mostly full volumes, and for volumes that several instances
//! share.

use tandem_instance::Instance;

/// Fraction of the volume below which the limit never falls, unless a segment is smaller.
const KEPT_PART: u64 = 32;
/// Fraction of the free space from which logs are large enough to need early checkpoints and purges.
pub(super) const LARGE_PART: u64 = 8;
/// Fraction of the volume that must be free for large logs to keep segments that nothing needs.
const ROOMY_PART: u64 = 4;

/// The weight of the logs on their volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Footprint {
    Small,
    /// They are large compared with the free space.
    Large,
    /// The volume is also nearly full.
    Crowding,
}

pub(super) fn footprint(instance: &Instance) -> Footprint {
    let Ok(space) = instance.store.space() else {
        return Footprint::Small;
    };
    let bytes: u64 = instance.store.opened().map(|it| it.log.bytes()).sum();
    if bytes <= space.free_bytes / LARGE_PART {
        Footprint::Small
    } else if space.free_bytes >= space.total_bytes / ROOMY_PART {
        Footprint::Large
    } else {
        Footprint::Crowding
    }
}

/// Returns the largest size of the log of each database, in bytes; 0 for no limit.
pub fn log_bytes_max(instance: &Instance) -> u64 {
    let (stated, percent, segment_bytes) = {
        let config = instance.config.read();
        (
            config.binlog_size_max,
            config.binlog_space_percent,
            config.binlog_file_size,
        )
    };
    let space = match instance.store.space() {
        Ok(space) if percent < 100 => space,
        // The free space is unknown.
        _ => return stated,
    };
    let opened = instance.store.opened();
    let lengths = opened.map(|database| database.log.bytes()).collect();
    // Receivers that are only a little behind keep their log even on a full volume.
    let least = segment_bytes.min(space.total_bytes / KEPT_PART);
    let share = share_of_each(lengths, space.free_bytes, percent).max(least);
    if stated == 0 {
        share
    } else {
        share.min(stated)
    }
}

/// Returns the limit for each log, so that all logs take at most `percent` of their total and the
/// free space. Logs that are shorter than their share leave the rest to the longer ones.
fn share_of_each(mut lengths: Vec<u64>, free: u64, percent: u32) -> u64 {
    let available = lengths
        .iter()
        .fold(free, |sum, length| sum.saturating_add(*length));
    let mut rest = (u128::from(available) * u128::from(percent) / 100) as u64;
    lengths.sort_unstable();
    let mut sharing = lengths.len() as u64;
    for length in &lengths {
        let share = rest / sharing;
        if *length > share {
            return share;
        }
        rest -= length;
        sharing -= 1;
    }
    // All logs fit. Each may grow by the remaining space.
    lengths.last().copied().unwrap_or(0).saturating_add(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_get_a_share_of_the_otherwise_free_space() {
        let cases: [(&[u64], u64, u64); 6] = [
            (&[], 1_000, 500),
            (&[100], 900, 500),
            (&[900], 100, 500),
            // The long log is limited, the short ones are not.
            (&[10, 900, 30], 60, 460),
            (&[400, 10, 400], 190, 245),
            (&[0], u64::MAX, u64::MAX / 2),
        ];
        for (lengths, free, share) in cases {
            let found = share_of_each(lengths.to_vec(), free, 50);
            assert_eq!(found, share, "{lengths:?} with {free} free");
        }
    }

    #[test]
    fn several_instances_on_one_volume_never_fill_it() {
        let (volume, count) = (1_000_000, 8);
        let mut logs = vec![0; count];
        for _ in 0..1_000 {
            for at in 0..count {
                let free = volume - logs.iter().sum::<u64>();
                let share = share_of_each(vec![logs[at]], free, 50);
                logs[at] = (logs[at] + 5_000).min(share);
            }
        }
        let free = volume - logs.iter().sum::<u64>();
        assert!(free >= volume / (count as u64 + 2), "{free} are left");
    }
}
