//! The writes that links, recovery and full resyncs report as overruled.

use super::world::{Link, Resync, Site, checkpoint, unload_all};
use crate::database::Database;
use crate::lsn::Lsn;
use crate::resync::Mode;
use tandem_merge::{Kind, NEVER};
use tandem_proto::conflict::Query;

/// Enough fields for a hash that is merged in parts, and few enough for one page of the journal.
const FIELDS: usize = 60;

/// Returns key, field and master of the losing writes, sorted.
fn losers(database: &Database) -> Vec<String> {
    let query = Query::parse(&[]).expect("parses");
    let page = database
        .options
        .conflicts
        .read(&query, |one| Some(one.clone()));
    let mut lines = Vec::new();
    for one in page.conflicts {
        let key = one.key.escape_ascii();
        let field = one.field.as_deref().unwrap_or_default().escape_ascii();
        lines.push(format!("{key} {field} {}", one.loser.server_id));
    }
    lines.sort();
    lines
}

/// Returns a master with a long string and a large hash, which are only on disk. A higher id has a later clock.
fn master(server_id: u8) -> Site {
    let mut site = Site::new(server_id.into(), 1).write_as_master();
    site.command(|draft| draft.set(b"key-0", &[server_id; 600], NEVER));
    site.command(|draft| {
        draft.set(b"key-2", b"equal", NEVER);
        for field in 0..FIELDS {
            let name = format!("{field:02}");
            draft.put(b"key-1", Kind::Hash, name.as_bytes(), &[server_id; 200]);
        }
    });
    checkpoint(&site.database);
    unload_all(&site.database);
    site
}

#[test]
fn a_link_a_recovery_and_a_full_resync_find_the_same_losers() {
    let mut expected = vec!["key-0  1".to_owned()];
    expected.extend((0..FIELDS).map(|field| format!("key-1 {field:02} 1")));
    let a = master(1);

    let linked = master(2);
    Link::new(&a.database, Lsn::ZERO).apply(&linked.database, u64::MAX);
    assert_eq!(losers(&linked.database), expected);

    let (_directory, recovered) = linked.after_crash();
    assert_eq!(losers(&recovered), expected);

    let merged = master(3);
    let mut resync = Resync::scanned(&a, &merged, Mode::Merge);
    assert!(resync.is_ready());
    resync.receiver.switch().expect("switches");
    assert_eq!(losers(&merged.database), expected);
}

#[test]
fn a_recovery_finds_a_loser_that_many_repeats_follow() {
    let mut a = Site::new(1, 1).write_as_master();
    let mut b = Site::new(2, 1).write_as_master();
    a.command(|draft| draft.set(b"key-0", b"paid", NEVER));
    b.command(|draft| draft.set(b"key-0", b"cancelled", NEVER));
    // More conflicts than one search has room for.
    for _ in 0..12_000 {
        a.command(|draft| draft.set(b"key-1", b"a", NEVER));
        b.command(|draft| draft.set(b"key-1", b"b", NEVER));
    }
    Link::new(&a.database, Lsn::ZERO).apply(&b.database, u64::MAX);
    let (_directory, recovered) = b.after_crash();
    assert_eq!(losers(&recovered), ["key-0  1", "key-1  1"]);
}

#[test]
fn a_replay_finds_an_overruled_removal_but_no_conflict_with_a_later_overwrite() {
    let mut a = Site::new(1, 1).write_as_master();
    let mut b = Site::new(2, 1).write_as_master();
    a.command(|draft| draft.set(b"key-0", b"a", NEVER));
    b.command(|draft| draft.set(b"key-0", b"b", NEVER));
    let mut resync = Resync::begin(&a, &b, Mode::Merge);
    a.command(|draft| assert!(draft.delete(b"key-0")));
    b.command(|draft| draft.set(b"key-1", b"first", NEVER));
    Link::new(&b.database, Lsn::ZERO).apply(&a.database, u64::MAX);
    a.command(|draft| draft.set(b"key-1", b"second", NEVER));
    while resync.scan(&b, 1 << 16) {}
    resync.records(&b, u64::MAX);
    assert!(resync.is_ready());
    resync.receiver.switch().expect("switches");
    assert_eq!(losers(&b.database), ["key-0  1"]);
}
