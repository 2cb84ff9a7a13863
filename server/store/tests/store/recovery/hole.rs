//! Damage in the durable log becomes a hole, which is reported, and filled by a full resync from a member.

use super::site::{DIRECTORY, Site, segment};
use std::path::Path;
use std::sync::Arc;
use tandem_merge::OriginIndex;
use tandem_proto::StoredDatabase;
use tandem_sim::disk::Crash;
use tandem_store::database::{OriginMap, Repair, Retention};
use tandem_store::disk::Disk;
use tandem_store::log::{Class, Damage, LogReader};
use tandem_store::resync::{FullResync, Mode, Source};
use tandem_store::tree::Engine;
use tandem_store::{Database, Lsn, Options};

/// Returns a site with ten durable keys of one origin, followed by a sync point.
fn ten(segment_bytes: u64) -> Site {
    let mut site = Site::new(segment_bytes).write_as(1);
    for number in 1..=10 {
        site.set(&format!("key-{number}"), &format!("value-{number}-"));
        site.sync();
    }
    site
}

/// Applies the whole log of one database to another.
pub(crate) fn ship(from: &Arc<Database>, to: &Arc<Database>) {
    from.flush_all().unwrap();
    let mut map = OriginMap::default();
    let origins = from.commit().history.origins.clone();
    for (_, origin) in origins.iter() {
        to.announce(&mut map, origin);
    }
    let mut reader = LogReader::open(Arc::clone(&from.log), Lsn::ZERO).unwrap();
    while let Some(entry) = reader.next(from.log.written()).unwrap() {
        if entry.class == Class::Record {
            to.apply(entry.payload, &map, &mut |_| {}).unwrap();
        }
    }
    to.flush_all().unwrap();
    to.log.sync().unwrap();
}

/// Merges the state of one database into another.
fn merge(from: &Arc<Database>, to: &Arc<Database>) -> Result<(), tandem_store::StoreError> {
    let mut source = Source::begin(from)?;
    let mut map = OriginMap::default();
    for (_, origin) in source.history().origins.clone().iter() {
        to.announce(&mut map, origin);
    }
    let mut full_resync =
        FullResync::begin(to, Mode::Merge, source.history(), &map, source.bytes())?;
    let mut packed = Vec::new();
    while let Some(chunk) = source.next_chunk(1 << 16, &mut packed)? {
        full_resync.chunk(chunk, std::mem::take(&mut packed))?;
    }
    full_resync.end_scan()?;
    full_resync.switch().map(drop)
}

#[test]
fn a_damaged_record_becomes_a_hole_of_exactly_its_sequence() {
    let site = ten(u64::MAX);
    site.spoil(1, "value-4-");
    let site = site.crash(Crash::Process);
    assert_eq!(site.report.corruptions.len(), 1);
    assert!(matches!(
        site.report.corruptions[0].damage,
        Damage::Checksum { .. }
    ));
    assert_eq!((site.row(1).high, site.row(1).holes), (10, vec![(4, 4)]));
    assert!(site.database.has_holes());
    assert_eq!(site.get("key-4"), None, "never invented");
    assert_eq!(site.get("key-5").as_deref(), Some("value-5-"));
}

#[test]
fn after_a_clean_shutdown_a_damaged_last_record_is_not_a_torn_tail() {
    for is_sealed in [false, true] {
        let site = ten(u64::MAX);
        if is_sealed {
            site.database.seal().unwrap();
        }
        site.spoil(1, "value-10-");
        let site = site.crash(Crash::Process);
        assert_eq!(site.report.corruptions.len(), usize::from(is_sealed));
    }
}

#[test]
fn a_hole_prevents_purges_and_scans() {
    let site = ten(150);
    site.spoil(2, "value-");
    let site = site.crash(Crash::Process);
    assert!(site.database.has_holes());
    assert!(site.database.checkpoint().unwrap());
    let keep = Retention {
        segments_min: 1,
        bytes_max: 1,
        old_before: None,
    };
    assert_eq!(site.database.purge(Lsn::MAX, keep).unwrap(), (0, false));
    let refused = Source::begin(&site.database).unwrap_err().to_string();
    assert!(refused.contains("hole"), "{refused}");
}

#[test]
fn a_hole_stays_over_restarts_and_checkpoints() {
    let site = ten(u64::MAX);
    site.spoil(1, "value-7-");
    let site = site.crash(Crash::Process);
    let row = site.row(1);
    assert_eq!(row.holes, [(7, 7)]);
    let site = site.crash(Crash::Power);
    assert_eq!(site.row(1), row, "read from the log again");
    let mut site = site.write_as(2);
    site.set("later", "1");
    assert!(site.database.checkpoint().unwrap());
    let site = site.crash(Crash::Power);
    assert_eq!(
        (site.report.replayed, site.row(1)),
        (0, row),
        "kept in the manifest"
    );
    assert_eq!(site.get("later").as_deref(), Some("1"));
}

#[test]
fn the_next_segment_head_reveals_the_loss_of_the_last_record_of_an_origin() {
    // The last record of the first origin is damaged, so no later record reveals the gap.
    let mut site = Site::new(1).write_as(1);
    for number in 1..=3 {
        site.set(&format!("key-{number}"), &format!("value-{number}-"));
        site.sync();
    }
    let mut site = site.crash(Crash::Process).write_as(2);
    site.set("other", "1");
    site.sync();
    site.spoil(site.database.log.newest() - 1, "value-3-");
    let site = site.crash(Crash::Process);
    assert_eq!((site.row(1).high, site.row(1).holes), (3, vec![(3, 3)]));
    assert_eq!(site.row(2).high, 1);
}

#[test]
fn a_missing_segment_is_a_hole() {
    let site = ten(1);
    assert!(site.database.log.newest() > 5);
    site.disk.remove(&segment(4)).unwrap();
    let site = site.crash(Crash::Process);
    assert_eq!(site.report.corruptions.len(), 1);
    assert_eq!(site.report.corruptions[0].damage, Damage::Missing);
    assert_eq!(site.report.corruptions[0].position.segment, 4);
    let row = site.row(1);
    assert_eq!((row.high, row.holes.len()), (10, 1));
}

#[test]
fn damage_at_the_end_is_reported_and_lagging_receivers_need_a_full_resync() {
    let mut site = ten(u64::MAX);
    // This record is not durable, but its batch has a sync point that covers all earlier ones.
    site.set("tail", "1");
    site.database.flush_all().unwrap();
    site.spoil(1, "value-10-");
    site.spoil(1, "tail");
    let site = site.crash(Crash::Process);
    // Cutting off the torn record would remove that sync point too, so it is reported instead.
    assert_eq!(site.report.corruptions.len(), 2, "{:?}", site.report);
    assert_eq!((site.row(1).high, site.row(1).holes.len()), (9, 0));
    let base = site.database.commit().history.base.clone();
    assert_eq!(base.high(OriginIndex(0)), 9, "damaged log is never sent");
    let mut site = site.write_as(2);
    site.set("more", "1");
    site.sync();
    let site = site.crash(Crash::Power);
    assert_eq!(
        site.get("more").as_deref(),
        Some("1"),
        "a write after the damage is recovered"
    );
    assert_eq!(site.row(1).high, 9);
}

#[test]
fn a_log_that_vanished_is_reported_and_the_tree_is_kept() {
    let site = ten(u64::MAX);
    assert!(site.database.checkpoint().unwrap());
    let digest = site.digest();
    site.disk.remove(&segment(1)).unwrap();
    let site = site.crash(Crash::Process);
    assert_eq!(site.report.corruptions.len(), 1);
    assert_eq!(site.report.corruptions[0].damage, Damage::Missing);
    assert_eq!((site.digest(), site.row(1).high), (digest, 10));
    let mut site = site.write_as(2);
    site.set("more", "1");
    site.sync();
    let site = site.crash(Crash::Power);
    assert_eq!(site.get("more").as_deref(), Some("1"));
}

#[test]
fn a_members_state_fills_the_hole() {
    let site = ten(u64::MAX);
    let member = Site::new(u64::MAX);
    ship(&site.database, &member.database);
    let mut member = member.write_as(9);
    member.set("key-5", "newer");
    member.set("key-4", "changed in the hole");
    member.sync();
    site.spoil(1, "value-4-");
    let site = site.crash(Crash::Process);
    assert!(site.database.has_holes());
    merge(&member.database, &site.database).unwrap();
    assert!(!site.database.has_holes());
    assert_eq!(site.row(1).holes, []);
    assert_eq!(site.digest(), member.digest());
    let site = site.crash(Crash::Power);
    assert!(!site.database.has_holes(), "filled for good");
    assert_eq!(site.digest(), member.digest());
    assert!(site.database.commit().history.base.high(OriginIndex(0)) >= 4);
}

#[test]
fn a_source_that_lacks_local_records_cannot_fill_the_hole() {
    let site = ten(u64::MAX);
    let member = Site::new(u64::MAX);
    ship(&site.database, &member.database);
    let mut site = site;
    site.set("alone", "1");
    site.sync();
    site.spoil(1, "value-4-");
    let site = site.crash(Crash::Process);
    let refused = merge(&member.database, &site.database)
        .unwrap_err()
        .to_string();
    assert!(refused.contains("hole"), "{refused}");
    assert_eq!(site.row(1).holes, [(4, 4)], "it stays, and is shown");
    assert_eq!(site.get("alone").as_deref(), Some("1"));
}

/// Adds writes of a second origin to [`ten`], and damages the first record of the log.
fn with_later_origin(mut site: Site) -> Site {
    site = site.write_as(2);
    for value in ["one", "two"] {
        site.set("later", value);
        site.sync();
    }
    site.spoil(1, "value-1-");
    site
}

#[test]
fn damage_before_the_checkpoint_loses_no_write_of_a_later_origin() {
    let site = ten(u64::MAX);
    assert!(site.database.checkpoint().unwrap());
    let site = with_later_origin(site).crash(Crash::Power);
    assert_eq!(site.report.corruptions.len(), 1);
    assert!(!site.database.has_holes());
    assert_eq!(site.get("later").as_deref(), Some("two"));
}

#[test]
fn records_of_unknown_origins_are_not_served_to_readers_that_start_after_the_damage() {
    let site = ten(u64::MAX);
    site.database.give_up_log_at(Lsn::ZERO);
    site.database.sync().unwrap();
    let site = with_later_origin(site);
    let (directory, head) = (Path::new(DIRECTORY), site.head());
    // It stands for the manifest until the first checkpoint.
    site.disk.remove(&directory.join("NEW")).unwrap();
    let disk: Arc<dyn Disk> = Arc::new(site.disk.copy());
    let options = Options {
        repair: Repair::Fill,
        ..Options::default()
    };
    let (database, report) = Database::open(
        StoredDatabase(0),
        directory,
        &disk,
        &Engine::memory(),
        options,
    )
    .unwrap();
    let last = report.corruptions.last().map(|one| one.damage);
    assert_eq!(last, Some(Damage::Unannounced));
    assert!(database.serve_from() >= head);
}

#[test]
fn records_of_an_origin_that_is_announced_after_damage_survive() {
    // The origin is known from the last sync, or from the head of the next segment.
    for segment_bytes in [u64::MAX, 600] {
        let mut site = Site::new(segment_bytes).write_as(1);
        site.set("victim", "victim");
        site = site.write_as(2);
        for number in 0..20 {
            site.set(&format!("key-{number}"), "value");
            site.sync();
        }
        if segment_bytes == u64::MAX {
            site.database.sync().unwrap();
        }
        site.spoil(1, "victim");
        let site = site.crash(Crash::Process);
        assert_eq!(site.get("victim"), None);
        assert!(site.get("key-2").is_some(), "{segment_bytes}");
    }
}

#[test]
fn a_reused_origin_index_does_not_adopt_the_records_of_a_lost_origin() {
    let mut site = with_later_origin(ten(u64::MAX))
        .crash(Crash::Process)
        .write_as(3);
    assert_eq!(site.get("later"), None);
    for _ in 0..2 {
        site.database.sync().unwrap();
        site = site.crash(Crash::Process).write_as(3);
        assert_eq!(site.get("later"), None);
        site.set("other", "value");
    }
    assert_eq!(site.crash(Crash::Process).get("later"), None);
}

#[test]
fn a_log_that_loses_its_end_in_a_power_cut_has_a_hole_if_the_writes_had_paused() {
    let site = ten(u64::MAX);
    site.database.sync().unwrap();
    for _ in 0..2 {
        site.database.settle_sync_point().unwrap();
    }
    // Keeps nothing that was not synced.
    site.disk.crash(Crash::Power, &mut |_| 0);
    let mut log = site.disk.bytes(&segment(1)).unwrap();
    log.truncate(log.len() / 2);
    site.disk.put(&segment(1), log);
    assert!(site.crash(Crash::Process).database.has_holes());
}
