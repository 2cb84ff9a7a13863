//! The ring keeps what it has called durable, and the parts of a joint write together, through any crash.

use std::path::Path;
use std::sync::Arc;
use tandem_merge::{NEVER, Objects, Origin};
use tandem_proto::{Epoch, ServerId, StoredDatabase};
use tandem_sim::disk::{Crash, SimDisk};
use tandem_sim::random::Random;
use tandem_store::database::OpenReport;
use tandem_store::tree::Engine;
use tandem_store::{Locked, Options, Store, StoreError};

const DATABASES: u32 = 4;

struct Site {
    disk: SimDisk,
    engine: Engine,
    store: Store,
    reports: Vec<OpenReport>,
    life: u64,
}

impl Site {
    fn new() -> Self {
        Self::open(SimDisk::default(), Engine::memory(), 1)
    }

    fn open(disk: SimDisk, engine: Engine, life: u64) -> Self {
        let options = Options {
            segment_bytes: 2_000,
            ..Options::default()
        };
        let (shared, mut reports) = (Arc::new(disk.clone()), Vec::new());
        let note = |_, report| reports.push(report);
        let store = Store::open(
            Path::new("data"),
            DATABASES,
            shared,
            engine.clone(),
            options,
            note,
        )
        .expect("the store opens");
        store.begin_origin(Origin {
            server_id: ServerId(1),
            epoch: Epoch(life),
            incarnation: life,
        });
        Self {
            disk,
            engine,
            store,
            reports,
            life,
        }
    }

    fn crash(self, how: Crash, random: &mut Random) -> Self {
        drop(self.store);
        self.disk.crash(how, &mut |count| random.below(count));
        Self::open(self.disk, self.engine, self.life + 1)
    }

    /// Sets a key in each of these databases, with one command.
    fn set(&self, numbers: &[u32], key: &str, bytes: usize) -> Result<(), StoreError> {
        let (key, value) = (key.as_bytes(), vec![b'v'; bytes]);
        let open = |number: &u32| self.store.open_stored(StoredDatabase(*number));
        let databases: Vec<_> = numbers.iter().map(open).collect::<Result<_, _>>()?;
        let mut drafted = Vec::new();
        for database in &databases {
            let locked = database.lock_one(key, 1)?;
            let ((), effects) = locked.draft(|draft| draft.set(key, &value, NEVER))?;
            drafted.push((locked, effects));
        }
        let parts = drafted
            .iter_mut()
            .map(|(locked, effects)| (locked, &*effects));
        Locked::commit_jointly(&mut parts.collect::<Vec<_>>(), |_, _| {})?;
        drop(drafted);
        databases
            .iter()
            .try_for_each(|it| it.begin_flush(it.last_record()))
    }

    fn has(&self, number: u32, key: &str) -> bool {
        self.store
            .get(StoredDatabase(number))
            .is_some_and(|database| {
                let locked = database.lock_one(key.as_bytes(), 1).expect("locks");
                locked
                    .read(|view| view.object(key.as_bytes()).is_some())
                    .expect("reads")
            })
    }

    fn assert_is_intact(&self, case: &str) {
        for report in &self.reports {
            assert_eq!(
                (&report.corruptions[..], &report.damage),
                (&[][..], &None),
                "{case}"
            );
        }
    }
}

#[test]
fn a_round_takes_one_sync_for_any_number_of_databases() {
    let site = Site::new();
    for round in 0..5 {
        let before = site.disk.syncs();
        for number in 0..DATABASES {
            site.set(&[number], &format!("key{round}"), 10).unwrap();
        }
        site.store.make_durable().unwrap();
        assert_eq!(site.disk.syncs() - before, 1, "round {round}");
    }
}

#[test]
fn no_crash_loses_a_durable_write_or_splits_a_joint_one() {
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let (mut site, mut writes) = (Site::new(), Vec::new());
        for life in 0..3 {
            let (first, mut durable) = (writes.len(), writes.len());
            site.disk.die_after(Some(random.below(120) as u32));
            for step in 0..60 {
                let number = random.below(DATABASES as usize) as u32;
                match random.below(12) {
                    0..=2 if site.store.make_durable().is_ok() => durable = writes.len(),
                    3 => drop(site.store.sync_logs(|it| it.number.0 >= number)),
                    4 => drop(
                        site.store
                            .get(StoredDatabase(number))
                            .map(|it| it.checkpoint()),
                    ),
                    choice => {
                        let others = (0..DATABASES)
                            .filter(|it| *it == number || (choice > 8 && random.below(2) == 0));
                        let numbers: Vec<u32> = others.collect();
                        let bytes = if random.below(40) == 0 {
                            300 << 10
                        } else {
                            random.below(900)
                        };
                        let key = format!("{life}-{step}");
                        let outcome = site.set(&numbers, &key, bytes);
                        writes.push((numbers, key));
                        if outcome.is_err() {
                            break;
                        }
                    }
                }
            }
            let how = [Crash::Process, Crash::Power, Crash::Power][random.below(3)];
            site = site.crash(how, &mut random);
            let case = format!("seed {seed}, life {life}, {how:?}, writes from {first}");
            site.assert_is_intact(&case);
            let mut at = 0;
            writes.retain(|(numbers, key)| {
                let found = numbers.iter().filter(|it| site.has(**it, key)).count();
                assert!(
                    found == numbers.len() || (found == 0 && at >= durable),
                    "{case}: {key} in {found} of {numbers:?}"
                );
                at += 1;
                found > 0
            });
        }
    }
}

#[test]
fn a_file_of_the_ring_is_used_again_only_after_the_logs_are_synced() {
    for syncs_in_time in [false, true] {
        let site = Site::new();
        // Enough to fill both files, and to begin the first again.
        let keys: Vec<String> = (0..200).map(|it| format!("key{it}")).collect();
        for (key, number) in keys.iter().zip((0..DATABASES).cycle()) {
            site.set(&[number], key, 200 << 10).unwrap();
            site.store.make_durable().unwrap();
            if syncs_in_time && site.store.ring.take_wanted_syncs() {
                site.store.sync_logs(|_| true);
            }
        }
        for name in ["data/RING.0", "data/RING.1"] {
            assert!(site.disk.bytes(Path::new(name)).unwrap().len() <= 16 << 20);
        }
        let site = site.crash(Crash::Power, &mut Random::new(1));
        site.assert_is_intact("after the power loss");
        let mut all = keys.iter().zip((0..DATABASES).cycle());
        assert!(all.all(|(key, number)| site.has(number, key)));
    }
}

#[test]
fn a_joint_write_waits_for_room_and_other_writes_do_without_the_ring() {
    let site = Site::new();
    site.set(&[0], "first", 10).unwrap();
    site.set(&[1], "first", 10).unwrap();
    site.disk.set_capacity(Some(site.disk.used_bytes() + 2_000));
    site.store.make_durable().unwrap();
    site.set(&[0, 1], "joint", 10).unwrap();
    assert!(site.store.make_durable().unwrap_err().is_out_of_space());
    assert!(site.set(&[0], "refused", 10).unwrap_err().is_out_of_space());
    site.disk.set_capacity(None);
    site.store.make_durable().unwrap();
    site.set(&[0], "accepted", 10).unwrap();
    let site = site.crash(Crash::Power, &mut Random::new(1));
    assert!(
        [0, 1]
            .iter()
            .all(|it| site.has(*it, "first") && site.has(*it, "joint"))
    );
}

#[test]
fn damage_in_the_ring_is_not_taken_for_a_torn_tail() {
    let site = Site::new();
    site.set(&[0], "synced", 10).unwrap();
    site.store.sync_logs(|_| true);
    for key in ["first", "second", "third"] {
        site.set(&[0], key, 10).unwrap();
        site.store.make_durable().unwrap();
    }
    site.disk.flip(Path::new("data/RING.0"), 2 * 4096 + 30, 1);
    drop(site.store);
    site.disk.crash(Crash::Power, &mut |_| 0);
    let site = Site::open(site.disk, site.engine, 2);
    assert!(site.has(0, "first") && !site.has(0, "second"));
    assert!(!site.reports[0].corruptions.is_empty());
    assert!(site.store.has_skipped_damage);
}

#[test]
fn no_damaged_byte_at_the_start_of_the_ring_loses_writes_in_silence() {
    for offset in (0..24).chain(4096..4096 + 24) {
        let site = Site::new();
        for key in ["first", "second", "third"] {
            site.set(&[0], key, 10).unwrap();
            site.store.make_durable().unwrap();
        }
        site.disk.flip(Path::new("data/RING.0"), offset, 1);
        drop(site.store);
        site.disk.crash(Crash::Power, &mut |_| 0);
        if offset < 4096 {
            let site = Site::open(site.disk, site.engine, 2);
            assert!(site.has(0, "first") && site.has(0, "third"), "{offset}");
        } else {
            // That entry has the head of the new log.
            let root = Path::new("data");
            let disk = Arc::new(site.disk);
            let opened = Store::open(root, 1, disk, site.engine, Options::default(), |_, _| {});
            assert!(opened.is_err(), "{offset}");
        }
    }
}

#[test]
fn a_joint_write_needs_room_for_the_ring_and_for_the_logs() {
    let site = Site::new();
    site.disk.report_free(3 << 20);
    let refused = site.set(&[0, 1], "large", 1 << 20).unwrap_err();
    assert!(refused.is_out_of_space());
    site.set(&[0, 1], "smaller", 600 << 10).unwrap();
    site.store.make_durable().unwrap();
    let site = site.crash(Crash::Process, &mut Random::new(1));
    assert!(site.has(1, "smaller") && !site.has(1, "large"));
}

#[test]
fn the_parts_of_a_joint_write_have_one_stamp() {
    let site = Site::new();
    for numbers in [&[1][..], &[1], &[0, 1]] {
        site.set(numbers, "key", 10).unwrap();
    }
    let created = |number| {
        let database = site.store.get(StoredDatabase(number)).unwrap();
        let locked = database.lock_one(b"key", 1).unwrap();
        locked.read(|view| view.object(b"key").unwrap().created_at())
    };
    assert_eq!(created(0).unwrap(), created(1).unwrap());
}

#[test]
fn a_clean_stop_leaves_no_ring() {
    let site = Site::new();
    site.set(&[0, 1], "joint", 10).unwrap();
    site.store.seal().unwrap();
    assert!(site.disk.files_in(Path::new("data")).is_empty());
    let site = site.crash(Crash::Power, &mut Random::new(1));
    assert!(site.has(0, "joint") && site.has(1, "joint"));
}
