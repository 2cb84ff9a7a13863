//! The room that removals may take on a volume. They need space until a checkpoint and a compaction have returned it.

use std::time::Duration;
use tandem_instance::Instance;

/// Size of the tombstones of a key, its stub and its expiry, as a multiple of the log of its removal.
const TOMBSTONE_GROWTH: u64 = 3;
/// Time over which removals may log the room that is left on a full volume.
pub(crate) const REMOVAL_TIME: Duration = Duration::from_secs(16);
/// They never stop, because only more of them may make a compaction worthwhile.
const RATE_MIN: u64 = 16 << 10;
/// Size of the unsaved log up to which expired keys are removed in any case, for the same reason.
const UNSAVED_BYTES_MIN: u64 = 64 << 10;
/// Size up to which a command is accepted in any case.
const COMMAND_BYTES_MIN: u64 = 256 << 10;

/// The state of a volume.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RemovalRoom {
    /// The free space and the spare part of the reserve, without what a step of compaction needs.
    bytes: u64,
    unsaved_log: u64,
}

impl RemovalRoom {
    /// Returns `None` if the volume cannot be measured.
    pub(crate) fn measure(instance: &Instance) -> Option<Self> {
        let reserve = instance.reserve.get()?;
        let space = instance.store.space().ok()?;
        let available = space.free_bytes.saturating_add(reserve.spare_bytes());
        Some(Self {
            bytes: available.saturating_sub(reserve.bytes(space) / 2),
            unsaved_log: instance.store.opened().map(|it| it.unsaved_log()).sum(),
        })
    }

    /// Returns the room that the next checkpoint does not need.
    fn left_bytes(self) -> u64 {
        self.bytes
            .saturating_sub(self.unsaved_log * TOMBSTONE_GROWTH)
    }

    /// Returns the bytes per second that clients and links may log on a full volume.
    pub(crate) fn rate(self) -> u64 {
        (self.left_bytes() / REMOVAL_TIME.as_secs()).max(RATE_MIN)
    }

    /// Returns the bytes that the removal of expired keys may log now.
    pub(crate) fn for_expiry(self) -> u64 {
        let least = UNSAVED_BYTES_MIN.saturating_sub(self.unsaved_log);
        least.max(self.left_bytes() / (1 + TOMBSTONE_GROWTH))
    }

    /// Returns the size of the largest command on a full volume. Its checkpoint can be written in parts, but its record
    /// must fit as a whole.
    pub(crate) fn for_command(self) -> u64 {
        self.bytes.max(COMMAND_BYTES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOM_BYTES: u64 = 64 << 20;

    /// Logs as much as `allowed` says, a number of times and without a checkpoint. Returns the result.
    fn log(times: u32, allowed: fn(RemovalRoom) -> u64) -> RemovalRoom {
        let mut room = RemovalRoom {
            bytes: ROOM_BYTES,
            unsaved_log: 0,
        };
        for _ in 0..times {
            let logged = allowed(room);
            room.bytes -= logged;
            room.unsaved_log += logged;
        }
        room
    }

    #[test]
    fn expiry_stops_while_its_checkpoint_still_has_room() {
        let room = log(1_000, RemovalRoom::for_expiry);
        assert_eq!(room.for_expiry(), 0);
        assert!(room.bytes >= room.unsaved_log * TOMBSTONE_GROWTH);
    }

    #[test]
    fn removals_leave_room_for_a_checkpoint_that_is_minutes_late() {
        let logged = log(300, RemovalRoom::rate).unsaved_log;
        assert!((15 << 20..22 << 20).contains(&logged), "{logged} bytes");
    }
}
