//! Checkpoints that are written in parts.

use crate::cells::Extent;
use crate::resync::tests::world::{
    Site, assert_no_page_is_lost_or_leaked, checkpoint, digest, unload_all,
};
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
