//! The index by time lists exactly the stored keys that are due, however the tree was written.

use super::world::{LATE_MS, Link, Resync, Site, unload_all};
use crate::database::Database;
use crate::due::{Due, Lane};
use crate::error::StoreError;
use crate::lsn::{AtomicLsn, Lsn};
use crate::resync::Mode;
use crate::tree::{IndexKey, ReadScope};
use tandem_merge::stamp::deadline_of_ms;

#[track_caller]
pub(crate) fn assert_index_is_exact(database: &Database) {
    let tree = database.cells.tree();
    for lane in Lane::ALL {
        let mut expected = Vec::new();
        for stored in tree.scan(0, u64::MAX).map(Result::unwrap) {
            let key = stored.key().to_vec();
            let summary =
                ReadScope::run(|scope| tree.load(scope, &key, stored.state()).unwrap().summary());
            let position = Due::of(summary.unwrap()).position(lane, stored.hash);
            expected.extend(position.map(|position| IndexKey { position, key }));
        }
        expected.sort();
        let rows = tree
            .index_rows(lane, &IndexKey::first_at(0))
            .map(Result::unwrap);
        let live = rows.filter(|row| row.state_bytes.is_some());
        assert_eq!(
            live.map(|row| row.at).collect::<Vec<_>>(),
            expected,
            "{lane:?}"
        );
        let first = expected.first().map_or(u64::MAX, |at| at.position);
        assert_eq!(tree.index_floor(lane), first, "{lane:?}");
    }
}

#[test]
fn the_index_follows_random_writes_failed_checkpoints_and_crashes() {
    for seed in 0..2 {
        let mut sites = [1, 2].map(|id| Site::new(id, seed).write_as_master());
        let mut links = [0, 1].map(|at| Link::new(&sites[at].database, Lsn::ZERO));
        for at in [0, 1].repeat(8) {
            let site = &mut sites[at];
            let database = std::sync::Arc::clone(&site.database);
            // The first run lacks its manifest, and the second one fails.
            for sealed in [Ok(()), Err(StoreError::NotWriter)] {
                site.act_often(30);
                let counts = &mut database.upkeep.lock().tree_counts;
                let cells = &database.cells;
                drop(cells.ingest_dirty(&cells.tree(), counts, &AtomicLsn::default(), || sealed));
            }
            site.act_often(30);
            links[1 - at].apply(&database, site.random.u64(..90));
            database.checkpoint().unwrap();
            assert_index_is_exact(&database);
            unload_all(&database);
        }
        sites[0].act_often(60);
        let (_directory, recovered) = sites[0].after_crash();
        recovered.checkpoint().unwrap();
        assert_index_is_exact(&recovered);
    }
}

#[test]
fn a_full_resync_indexes_few_keys_at_once_and_many_in_steps() {
    for (count, needs_steps) in [(20, false), (400, true)] {
        let mut source = Site::new(1, 1).write_as_master();
        source.command(|draft| {
            for number in 0..count {
                draft.set(
                    format!("k{number}").as_bytes(),
                    b"v",
                    deadline_of_ms(LATE_MS + number),
                );
            }
        });
        let replica = Site::new(1, 2);
        let mut resync = Resync::scanned(&source, &replica, Mode::Replace);
        assert!(resync.is_ready());
        resync.receiver.switch().unwrap();
        let (_directory, database) = replica.after_crash();
        assert_eq!(database.index_step().unwrap(), needs_steps);
        while database.index_step().unwrap() {}
        assert_index_is_exact(&database);
    }
}
