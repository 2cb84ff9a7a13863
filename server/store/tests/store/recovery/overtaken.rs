//! A flush during a checkpoint replaces the tree that the checkpoint writes to. Writes after the flush must not count
//! as checkpointed.

use super::site::Site;
use std::time::Duration;
use tandem_sim::disk::Crash;

const ROUNDS: u32 = 3;
const KEYS: u32 = 3_000;

#[test]
fn keys_written_after_a_flush_that_overtook_a_checkpoint_are_kept() {
    let mut site = Site::new(u64::MAX).write_as(1);
    for round in 0..ROUNDS {
        let value = round.to_string();
        for number in 0..KEYS {
            site.set(&format!("old{number}"), &value);
        }
        let database = site.database.clone();
        let (is_syncing, go_on) = site.disk.hold_sync();
        std::thread::scope(|scope| {
            // The checkpoint syncs the log after it has encoded all keys.
            let checkpoint = scope.spawn(move || database.checkpoint().unwrap());
            is_syncing.recv_timeout(Duration::from_secs(30)).unwrap();
            site.flush_database();
            for number in 0..KEYS {
                site.set(&format!("new{number}"), &value);
            }
            drop(go_on);
            assert!(!checkpoint.join().unwrap(), "the flush was not noticed");
        });
        while !site.database.checkpoint().unwrap() {}
        site.sync();
        site = site.crash(Crash::Power);
        for number in 0..KEYS {
            let key = format!("new{number}");
            assert_eq!(
                site.get(&key).as_deref(),
                Some(&*value),
                "{key}, round {round}"
            );
        }
        assert_eq!(site.database.cells.keys(), i64::from(KEYS), "round {round}");
        site = site.write_as(u64::from(round) + 2);
    }
}
