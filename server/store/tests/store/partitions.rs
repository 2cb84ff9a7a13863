//! A database as a partition that moves to another shard.

use std::num::NonZeroU32;
use std::sync::Arc;
use tandem_merge::Origin;
use tandem_proto::{Epoch, ServerId, ShardId, StoredDatabase};
use tandem_store::disk::RealDisk;
use tandem_store::mark::{Mark, MoveMark, MoveStep};
use tandem_store::tree::Engine;
use tandem_store::{Options, Place, Store, StoreError};

const PARTITION: StoredDatabase = StoredDatabase(0);
const WRITER: Origin = Origin {
    server_id: ServerId(1),
    epoch: Epoch(1),
    incarnation: 1,
};

/// The place changes only some time after the mark, and a heartbeat can fall in between.
#[test]
fn no_heartbeat_follows_the_last_mark_although_the_partition_is_still_leaving() {
    let directory = tempfile::tempdir().unwrap();
    let disk = Arc::new(RealDisk);
    let engine = Engine::new(8 << 20, 64);
    let options = Options::default();
    let store = Store::open(directory.path(), 1, disk, engine, options, |_, _| {}).unwrap();
    store.begin_origin(WRITER);
    let database = store.open_stored(PARTITION).unwrap();
    let to = ShardId(1);
    let masters = NonZeroU32::MIN;
    let server_id = WRITER.server_id;

    // The partition returns between the two moves.
    for number in [1, 3] {
        let mark = |step| {
            Mark::Move(MoveMark {
                cluster: 7,
                number,
                step,
            })
        };
        store.set_place(PARTITION, Place::Leaving { number, to });
        let leave = mark(MoveStep::Leave { to, masters });
        database.append_mark(1, leave).unwrap();
        database.append_heartbeat(1, false, &[]).unwrap();
        let closed = mark(MoveStep::Closed { server_id });
        database.append_mark(1, closed).unwrap();

        let late = database.append_heartbeat(1, false, &[]);
        assert!(matches!(late, Err(StoreError::NotWriter)), "{late:?}");
    }
}
