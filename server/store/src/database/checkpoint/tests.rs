//! Checkpoints that are written in parts.

use crate::cells::Extent;
use crate::log::LogError;
use crate::lsn::AtomicLsn;
use crate::resync::tests::world::{
    Site, assert_no_page_is_lost_or_leaked, checkpoint, digest, name, unload_all,
};
use tandem_merge::NEVER;
use tandem_support::tier;

#[test]
fn a_crash_after_any_part_loses_nothing() {
    let mut parts = 0;
    for seed in 1..=tier::size(3, 40) {
        let mut site = Site::new(1, seed).write_as_master();
        site.act_often(300);
        checkpoint(&site.database);
        site.act_often(100);
        for turn in 0.. {
            let replay_from = site.database.replay_from();
            let before = site.digest();
            let written = site.database.attempt_checkpoint(Some(2_000)).unwrap();
            unload_all(&site.database);
            assert_eq!(site.digest(), before, "seed {seed}");
            let (_directory, restarted) = site.after_crash();
            assert_eq!(digest(&restarted), before, "seed {seed}");
            let counts = site.database.cells.counts();
            assert_eq!(restarted.cells.counts(), counts, "seed {seed}");
            if written == Some(Extent::Whole) {
                break;
            }
            assert!(site.database.lacks_room(), "seed {seed}");
            assert_eq!(site.database.replay_from(), replay_from, "seed {seed}");
            parts += 1;
            if turn < 5 {
                site.act_often(4);
            }
        }
        assert!(!site.database.lacks_room(), "seed {seed}");
        assert_no_page_is_lost_or_leaked(&site.database);
    }
    assert!(parts > 0, "no checkpoint was split");
}

#[test]
fn a_part_after_a_failed_checkpoint_counts_only_the_keys_that_it_writes() {
    let mut site = Site::new(1, 1).write_as_master();
    site.act_often(300);
    site.command(|draft| (0..50).for_each(|key| draft.set(name(key).as_bytes(), b"", NEVER)));
    checkpoint(&site.database);
    site.command(|draft| (0..40).for_each(|key| assert!(draft.delete(name(key).as_bytes()))));
    let cells = &site.database.cells;
    let failed = cells.ingest_dirty(
        &cells.tree(),
        &mut site.database.upkeep.lock().tree_counts,
        &AtomicLsn::default(),
        || Err(LogError::Full.into()),
    );
    failed.unwrap_err();
    for (bytes_max, extent) in [(Some(1), Extent::Part), (None, Extent::Whole)] {
        let written = site.database.attempt_checkpoint(bytes_max).unwrap();
        assert_eq!(written, Some(extent));
        let (_directory, restarted) = site.after_crash();
        assert_eq!(restarted.cells.counts(), cells.counts());
    }
}
