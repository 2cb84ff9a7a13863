//! Merges that a replica repeats from the log of its primary.

use std::sync::atomic::Ordering;

use fastrand::Rng;
use tandem_merge::NEVER;
use tandem_merge::record::{has_merge_step, without_merge_step};

use super::world::{Link, Resync, Site};
use super::{assert_keys_counted, assert_survives_restart, diverged, seeds};
use crate::error::{ResyncError, StoreError};
use crate::lsn::Lsn;
use crate::resync::{Mode, Preparation, RepeatedMerges};

struct Replica {
    site: Site,
    link: Link,
    merges: RepeatedMerges,
}

impl Replica {
    fn of(primary: &Site) -> Self {
        Self {
            site: Site::new(3, 0),
            link: Link::new(&primary.database, Lsn::ZERO),
            merges: RepeatedMerges::default(),
        }
    }

    /// Applies up to this many records, and none after the first error.
    fn follow(&mut self, most: u64) -> Result<(), StoreError> {
        let database = &self.site.database;
        let mut outcome = Ok(());
        self.link.pump(database, most, |record, map| {
            if outcome.is_ok() && has_merge_step(record) {
                outcome = self.merges.take_step(database, record, map).map(drop);
            }
            if outcome.is_ok() {
                outcome = database.apply(record, map, &mut |_| {}).map(drop);
            }
        });
        database.flush_all().unwrap();
        outcome
    }

    fn preparation(&self) -> Preparation {
        self.merges.preparation(self.site.database.number)
    }
}

fn begin(source: &Site, primary: &Site) -> Resync {
    let mut resync = Resync::begin(source, primary, Mode::Merge);
    resync.receiver.include_replicas(None);
    resync
}

fn scanned(source: &Site, primary: &Site) -> Resync {
    let mut resync = begin(source, primary);
    while resync.scan(primary, 1 << 16) {}
    resync
}

#[test]
fn a_replica_has_the_state_of_its_primary_before_and_after_the_switch() {
    for seed in seeds() {
        let (mut a, mut b) = diverged(seed);
        let mut random = Rng::with_seed(seed);
        let mut replica = Replica::of(&b);
        let mut to_a = Link::new(&b.database, Lsn::ZERO);
        let mut resync = begin(&a, &b);
        while resync.scan(&b, random.usize(1..2_000)) {
            if random.u8(..30) == 0 {
                a.act_often(6);
                b.act_often(6);
                resync.records(&b, random.u64(..10));
                replica.follow(random.u64(..50)).unwrap();
            }
        }
        while !resync.is_ready() || random.u8(..6) > 0 {
            a.act_often(3);
            b.act_often(3);
            to_a.apply(&a.database, random.u64(..60));
            resync.records(&b, random.u64(..30));
            resync.receiver.log_steps(None).unwrap();
            replica.follow(random.u64(..200)).unwrap();
            // With the other seeds, it does all of the work at the switch.
            while seed % 2 == 0 && random.bool() && replica.merges.prepare() {}
        }
        replica.follow(u64::MAX).unwrap();
        assert_eq!(replica.site.digest(), b.digest(), "seed {seed}");

        resync.receiver.switch().unwrap();
        b.act_often(10);
        resync.link.apply(&b.database, u64::MAX);
        replica.follow(u64::MAX).unwrap();
        assert_eq!(replica.site.vector(), b.vector(), "seed {seed}");
        assert_eq!(replica.site.digest(), b.digest(), "seed {seed}");
        to_a.apply(&a.database, u64::MAX);
        assert_eq!(replica.site.digest(), a.digest(), "seed {seed}");
        assert!(replica.merges.is_empty(), "seed {seed}");
        assert_keys_counted(&replica.site, seed);
        assert_survives_restart(replica.site, seed);
    }
}

#[test]
fn a_replica_is_ready_only_after_its_work_and_releases_it_if_the_primary_gives_up() {
    let (a, b) = diverged(1);
    let mut replica = Replica::of(&b);
    let resync = scanned(&a, &b);
    replica.follow(u64::MAX).unwrap();
    assert_eq!(replica.preparation(), Preparation::Busy);
    while replica.merges.prepare() {}
    assert_eq!(replica.preparation(), Preparation::Ready);
    assert!(!replica.site.database.is_ready_for_checkpoint());

    drop(resync);
    replica.follow(u64::MAX).unwrap();
    assert_eq!(replica.preparation(), Preparation::Absent);
    let database = &replica.site.database;
    assert!(database.is_ready_for_checkpoint() && !database.is_resyncing());
    assert_eq!(database.pin.load(Ordering::Relaxed), Lsn::MAX);
    assert_eq!(replica.site.digest(), b.digest());
    assert_survives_restart(replica.site, 1);
}

#[test]
fn a_replica_that_has_lost_the_steps_does_not_pass_the_switch() {
    let (a, b) = diverged(1);
    let mut replica = Replica::of(&b);
    let resync = scanned(&a, &b);
    replica.follow(u64::MAX).unwrap();
    let before = replica.site.vector();
    replica.merges = RepeatedMerges::default();
    resync.receiver.switch().unwrap();
    let refused = replica.follow(u64::MAX);
    assert!(
        matches!(
            refused,
            Err(StoreError::Resync(ResyncError::NotRepeated(_)))
        ),
        "{refused:?}"
    );
    assert_eq!(replica.site.vector(), before);
}

#[test]
fn a_step_without_its_content_is_a_heartbeat() {
    let (a, b) = diverged(1);
    drop(scanned(&a, &b));
    let other = Site::new(3, 0);
    let mut steps = 0;
    Link::new(&b.database, Lsn::ZERO).pump(&other.database, u64::MAX, |record, map| {
        steps += usize::from(has_merge_step(record));
        let stripped = without_merge_step(record).unwrap();
        assert!(!has_merge_step(&stripped));
        other.database.apply(&stripped, map, &mut |_| {}).unwrap();
    });
    assert!(steps > 1, "{steps}");
    assert_eq!((other.vector(), other.digest()), (b.vector(), b.digest()));
}

#[test]
fn a_deleted_key_that_arrives_by_another_link_during_the_scan_does_not_stay() {
    let mut a = Site::new(1, 1).write_as_master();
    let mut b = Site::new(2, 1).write_as_master();
    let mut c = Site::new(3, 1).write_as_master();
    c.command(|draft| draft.set(b"key-1", b"deleted on a", NEVER));
    Link::new(&c.database, Lsn::ZERO).apply(&a.database, u64::MAX);
    a.command(|draft| {
        draft.delete(b"key-1");
    });
    b.command(|draft| draft.set(b"key-2", b"v", NEVER));
    let resync = Resync::scanned(&a, &b, Mode::Merge);
    // Neither side had the key when its bucket was compared.
    Link::new(&c.database, Lsn::ZERO).apply(&b.database, u64::MAX);
    let refused = resync.receiver.switch();
    assert!(
        matches!(refused, Err(StoreError::Resync(ResyncError::Overtaken))),
        "{refused:?}"
    );
    Resync::scanned(&a, &b, Mode::Merge)
        .receiver
        .switch()
        .unwrap();
    assert_eq!(b.string("key-1"), None);
}

#[test]
fn a_merge_keeps_no_log_during_its_scan() {
    let (a, b) = diverged(1);
    let mut resync = Resync::scanned(&a, &b, Mode::Merge);
    assert_eq!(b.database.pin.load(Ordering::Relaxed), Lsn::MAX);
    assert!(resync.is_ready());
    assert!(b.database.pin.load(Ordering::Relaxed) <= b.database.log.written());
}

#[test]
fn a_merge_that_began_before_a_promotion_starts_again() {
    let (source, _) = diverged(1);
    let elected = Site::new(2, 1);
    let mut resync = begin(&source, &elected);
    assert!(!resync.receiver.log_steps(None).unwrap());
    let _primary = elected.write_as_master();
    let logged = resync.receiver.log_steps(None);
    assert!(matches!(
        logged,
        Err(StoreError::Resync(ResyncError::Promoted))
    ));
}

#[test]
fn a_merge_ends_when_its_primary_is_demoted() {
    let (source, primary) = diverged(1);
    let mut resync = begin(&source, &primary);
    assert!(resync.scan(&primary, 1));
    primary.database.end_origin();
    let logged = resync.receiver.log_steps(None);
    assert!(
        matches!(logged, Err(StoreError::Resync(ResyncError::Demoted))),
        "{logged:?}"
    );
}

#[test]
fn a_demoted_primary_does_not_switch_to_a_merge_that_is_ready() {
    let (source, primary) = diverged(1);
    let before = primary.digest();
    let mut resync = scanned(&source, &primary);
    assert!(resync.is_ready());
    resync.receiver.log_steps(None).unwrap();
    primary.database.end_origin();
    let switched = resync.receiver.switch();
    assert!(matches!(
        switched,
        Err(StoreError::Resync(ResyncError::Demoted))
    ));
    assert_eq!(primary.digest(), before);
}

#[test]
fn a_replica_that_lacks_a_piece_reports_its_failure_until_the_primary_gives_up() {
    let (a, b) = diverged(1);
    let mut replica = Replica::of(&b);
    let resync = scanned(&a, &b);
    let (database, mut steps) = (&replica.site.database, 0);
    replica.link.pump(database, u64::MAX, |record, map| {
        steps += u32::from(has_merge_step(record));
        if has_merge_step(record) && steps != 2 {
            replica.merges.take_step(database, record, map).unwrap();
        }
        database.apply(record, map, &mut |_| {}).unwrap();
    });
    assert!(!replica.merges.prepare());
    assert_eq!(replica.preparation(), Preparation::Failed);
    drop(resync);
    replica.follow(u64::MAX).unwrap();
    assert!(replica.merges.is_empty());
}
