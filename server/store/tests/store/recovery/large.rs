//! The size limit of records: a larger write changes nothing.

use super::site::Site;
use tandem_merge::record::RECORD_BYTES_MAX;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Draft, Effect, EffectWriter, Kind, NEVER, Number, Objects, Stamp, Watermarks};
use tandem_sim::disk::Crash;
use tandem_store::{Locked, StoreError};

/// Returns a `SET` whose effects take exactly this many bytes.
fn set_of(bytes: usize) -> EffectWriter {
    let mut value = vec![b'x'; bytes];
    loop {
        let mut effects = EffectWriter::default();
        effects.push(&Effect::SetString {
            key: b"big",
            value: &value,
            deadline: NEVER,
            generation: 0,
            watermarks: Watermarks::default(),
        });
        match effects.bytes().len().checked_sub(bytes) {
            Some(0) | None => return effects,
            Some(over) => value.truncate(value.len() - over),
        }
    }
}

/// Returns the effects of a draft on the locked keys.
fn draft(locked: &Locked<'_>, write: impl FnOnce(&mut Draft<'_>)) -> EffectWriter {
    locked.draft(write).unwrap().1
}

#[test]
fn a_record_at_the_size_limit_is_accepted_and_a_larger_one_changes_nothing() {
    let mut site = Site::new(u64::MAX).write_as(1);
    assert!(site.set("before", "1"));
    let effects = set_of(RECORD_BYTES_MAX + 1);
    assert_eq!(effects.bytes().len(), RECORD_BYTES_MAX + 1);
    let before = (site.head(), site.row(1), site.digest());
    {
        let mut locked = site.database.lock_one(b"big", stamp_of_ms(2_000)).unwrap();
        let refused = locked.commit(&effects);
        assert!(
            matches!(refused, Err(StoreError::TooLarge { bytes }) if bytes == RECORD_BYTES_MAX + 1),
            "{refused:?}"
        );
    }
    let mut key = site
        .database
        .lock_key(
            tandem_store::hash::hash_key(b"big"),
            b"big",
            tandem_store::Access::Any,
            stamp_of_ms(2_000),
        )
        .unwrap();
    assert!(matches!(
        key.commit(&effects),
        Err(StoreError::TooLarge { .. })
    ));
    drop(key);
    assert_eq!((site.head(), site.row(1), site.digest()), before);
    {
        let effects = set_of(RECORD_BYTES_MAX);
        assert_eq!(effects.bytes().len(), RECORD_BYTES_MAX);
        let mut locked = site.database.lock_one(b"big", stamp_of_ms(3_000)).unwrap();
        assert!(locked.commit(&effects).unwrap().is_some());
    }
    assert!(site.set("after", "1"));
    site.sync();
    let site = site.crash(Crash::Power);
    assert_eq!(
        site.row(1).high,
        3,
        "nothing is missing and nothing doubled"
    );
    assert_eq!(site.get("after").as_deref(), Some("1"));
}

#[test]
fn counters_that_one_record_cannot_remove_are_removed_in_batches() {
    let site = Site::new(u64::MAX).write_as(1);
    let name = |n: u32| {
        let mut name = vec![b'f'; 60_000];
        name.extend_from_slice(&n.to_le_bytes());
        name
    };
    let (late, now) = (stamp_of_ms(5_000), stamp_of_ms(9_000));
    let increment = |n: u32, wall: Stamp| {
        let mut locked = site.database.lock_one(b"hash", wall).unwrap();
        let effects = draft(&locked, |draft| {
            draft
                .add(b"hash", Kind::Hash, &name(n), Number::Int(1))
                .unwrap();
        });
        locked.commit(&effects).unwrap();
    };
    for n in 0..1_200 {
        increment(n, stamp_of_ms(1_000));
    }
    increment(0, late + 1);
    // An earlier origin may have records that are unknown here, so removals must carry watermarks for its counters.
    let site = site.write_as(2);
    let mut locked = site.database.lock_one(b"hash", now).unwrap();
    let whole = draft(&locked, |draft| assert!(draft.delete(b"hash")));
    assert!(matches!(
        locked.commit(&whole),
        Err(StoreError::TooLarge { .. })
    ));
    let before = site.database.commit().history.vv.clone();
    locked.remove_in_batches([(&b"hash"[..], late)]).unwrap();
    let counted = |locked: &Locked<'_>, upto: Stamp| {
        let count = locked.read(|view| {
            view.object(b"hash")
                .unwrap()
                .counters(upto, view.origins())
                .count()
        });
        count.unwrap()
    };
    assert_eq!(counted(&locked, late), 0);
    assert_eq!(counted(&locked, NEVER), 1, "the newer counter stays");
    let after = site.database.commit().history.vv.clone();
    assert!(after.rows().count() == 2 && before != after);
    let rest = draft(&locked, |draft| assert!(draft.delete(b"hash")));
    assert!(rest.bytes().len() < 200_000);
    locked.commit(&rest).unwrap();
    drop(locked);
    assert_eq!(site.digest().1, 0);
    assert_eq!(site.row(1).high, 1_201);
    assert_eq!(site.row(2).high, 6, "five parts of 32 MiB and the rest");
}

#[test]
fn a_rename_after_damage_in_the_log_is_a_hole_too() {
    let mut site = Site::new(u64::MAX).write_as(1);
    for number in 0..100 {
        site.write("a", |draft| {
            draft.put(
                b"a",
                Kind::Hash,
                format!("field-{number}").as_bytes(),
                &[0; 2_000],
            );
        });
        site.sync();
    }
    let mut locked = site.database.lock_all(stamp_of_ms(site.now_ms()));
    let effects = draft(&locked, |draft| assert!(draft.refer(b"a", b"b", true)));
    locked.commit(&effects).unwrap();
    drop(locked);
    site.database.seal().unwrap();
    site.spoil(1, "field-20");
    let site = site.crash(Crash::Power);
    assert_eq!(site.row(1).holes.last(), Some(&(101, 101)));
    assert!(site.get("a").is_some() && site.get("b").is_none());
}
