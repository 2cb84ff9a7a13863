//! The limit on the room that waiting records take.

use tandem_merge::NEVER;

use super::world::{Resync, Site};
use crate::disk::Space;
use crate::resync::Mode;

const VALUE_BYTES: usize = 10_000;

/// Lets the volume report this much room beyond the space that a full resync leaves free.
fn leave_room(site: &Site, bytes: u64) {
    let mut space = Space {
        free_bytes: 0,
        total_bytes: 8 << 20,
    };
    space.free_bytes = bytes + site.database.resync_spare_bytes(space, bytes);
    *site.images.space.lock() = Some(space);
}

fn write(site: &mut Site, value: u8) {
    site.command(|draft| draft.set(b"key-1", &[value; VALUE_BYTES], NEVER));
}

#[test]
fn waiting_records_leave_room_for_their_rows_and_the_rest_of_the_scan() {
    let mut source = Site::new(1, 0).write_as_master();
    let receiver = Site::new(2, 0);
    write(&mut source, 0);
    let mut resync = Resync::begin(&source, &receiver, Mode::Replace);
    let unscanned = resync.receiver.expected_bytes();
    let record_bytes = VALUE_BYTES as u64;
    leave_room(&receiver, 0);
    assert!(resync.receiver.has_room_for_records(), "none is waiting");

    leave_room(&receiver, unscanned + record_bytes * 7 / 2);
    for count in 1..=4 {
        write(&mut source, count);
        resync.records(&receiver, u64::MAX);
        assert_eq!(resync.receiver.has_room_for_records(), count < 4, "{count}");
    }

    *receiver.images.space.lock() = None;
    assert!(resync.receiver.has_room_for_records(), "space was freed");
    while resync.scan(&receiver, 1 << 16) {}
    leave_room(&receiver, 0);
    assert!(resync.receiver.has_room_for_records(), "the scan has ended");

    *receiver.images.space.lock() = None;
    resync.receiver.apply_backlog(usize::MAX).unwrap();
    assert!(resync.is_ready());
    resync.receiver.switch().unwrap();
    assert_eq!(receiver.digest(), source.digest());
}
