//! Objects that are larger than what a full resync may keep in memory.

use super::Link;
use super::world::{Resync, Site};
use crate::lsn::Lsn;
use crate::resync::Mode;
use tandem_merge::Kind;

const FIELDS: usize = 300;
const FIELD_BYTES: usize = 1_000;

fn put(site: &mut Site, field: usize, value: u8) {
    let (name, value) = (format!("f{field}"), [value; FIELD_BYTES]);
    site.command(|draft| {
        draft.put(b"key-1", Kind::Hash, name.as_bytes(), &value);
    });
}

#[test]
fn a_hash_that_does_not_fit_in_memory_is_taken_and_merged_in_parts() {
    for mode in [Mode::Replace, Mode::Merge] {
        let mut a = Site::new(1, 1).write_as_master();
        let mut b = Site::new(2, 1);
        for field in 0..FIELDS {
            put(&mut a, field, b'x');
        }
        let mut to_a = None;
        if mode == Mode::Merge {
            b = b.write_as_master();
            to_a = Some(Link::new(&b.database, Lsn::ZERO));
            for field in FIELDS / 2..2 * FIELDS {
                put(&mut b, field, b'y');
            }
        }
        let mut resync = Resync::begin(&a, &b, mode);
        let mut chunks = 0;
        while resync.scan(&b, 20_000) {
            chunks += 1;
            put(&mut a, chunks % FIELDS, b'z');
        }
        for field in 0..FIELDS {
            put(&mut a, field, b'u');
            resync.records(&b, u64::MAX);
        }
        assert!(resync.is_ready());
        let side = resync.receiver.side().expect("takes records");
        let (bytes, _) = side.cells.memory();
        assert!(bytes < FIELDS * FIELD_BYTES / 3, "{bytes} bytes in memory");
        resync.receiver.switch().expect("switches");
        if let Some(mut to_a) = to_a {
            to_a.apply(&a.database, u64::MAX);
        }
        assert_eq!(a.digest(), b.digest());
    }
}

#[test]
fn local_records_reach_the_new_tree_only_when_they_are_durable() {
    let a = Site::new(1, 1).write_as_master();
    let mut b = Site::new(2, 1).write_as_master();
    let mut resync = Resync::begin(&a, &b, Mode::Merge);
    while resync.scan(&b, 20_000) {}
    for field in 0..20 {
        put(&mut b, field, b'x');
    }
    assert!(resync.is_ready());
    let side = resync.receiver.side().expect("takes records");
    assert!(!side.cells.tree().is_empty());
    assert_eq!(b.database.log.durable(), b.database.commit().head());
}
