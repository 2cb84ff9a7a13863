//! A scrub that is interrupted by restarts.

use crate::lsn::Lsn;
use std::fs;
use std::ops::ControlFlow;

use tandem_merge::NEVER;

use super::ScrubStage;
use crate::database::Database;
use crate::hash::hash_key;
use crate::resync::tests::world::{Site, copy_of, name, open};

const TABLES: u64 = 3;

/// Returns a master with one key in each checkpoint. Its table takes two reads.
fn master() -> Site {
    let mut site = Site::new(1, 1).write_as_master();
    for key in 0..TABLES {
        let mut value = vec![0; 300_000];
        site.random.fill(&mut value);
        site.command(|draft| draft.set(name(key).as_bytes(), &value, NEVER));
        assert!(site.database.checkpoint().unwrap());
    }
    site
}

/// Scrubs until the third read, and then recovers from a crash at that moment. Returns whether the pass has ended.
fn scrub_and_crash(site: &mut Site, stage: &mut ScrubStage) -> bool {
    let mut large_reads = 0;
    let mut image = None;
    let flow = site.database.scrub(*stage, &mut |reached, bytes| {
        *stage = reached;
        large_reads += usize::from(bytes > 10_000);
        if large_reads < 3 {
            return ControlFlow::Continue(());
        }
        image = Some(copy_of(site.directory.path()));
        ControlFlow::Break(())
    });
    if let Some(image) = image {
        site.database = open(image.path());
        site.directory = image;
    }
    flow.is_continue()
}

/// Lets a read find damage in the oldest table, and then restores the files.
fn find_transient_damage(site: &Site) {
    let tree = site.database.cells.tree();
    let tables = site.directory.path().join(tree.name()).join("tables");
    let mut intact = Vec::new();
    for entry in fs::read_dir(tables).unwrap() {
        let path = entry.unwrap().path();
        let bytes = fs::read(&path).unwrap();
        let mut damaged = bytes.clone();
        damaged[bytes.len() / 2] ^= 1;
        fs::write(&path, damaged).unwrap();
        intact.push((path, bytes));
    }
    assert!(tree.get(hash_key(b"key-0"), b"key-0").is_err());
    for (path, bytes) in intact {
        fs::write(path, bytes).unwrap();
    }
    assert!(tree.damage().is_some());
}

/// Scrubs to the end, and returns the bytes that were read.
fn finish(database: &Database, from: ScrubStage) -> usize {
    let mut total = 0;
    let flow = database.scrub(from, &mut |_, bytes| {
        total += bytes;
        ControlFlow::Continue(())
    });
    assert!(flow.is_continue());
    total
}

#[test]
fn a_pass_ends_and_clears_the_mark_although_no_process_lives_through_it() {
    let mut site = master();
    find_transient_damage(&site);
    let mut stage = ScrubStage::Tree;
    let mut crashes = 0;
    while !scrub_and_crash(&mut site, &mut stage) {
        crashes += 1;
        assert!(crashes <= 2 * TABLES, "no progress at {stage:?}");
        assert_eq!(site.database.damage().is_some(), stage == ScrubStage::Tree);
    }
    assert!(crashes >= TABLES);
    assert_eq!(site.database.damage(), None);
}

#[test]
fn a_finding_makes_an_interrupted_pass_begin_again() {
    for was_marked in [false, true] {
        let mut site = master();
        let whole = finish(&site.database, ScrubStage::Tree);
        if was_marked {
            find_transient_damage(&site);
        }
        assert!(!scrub_and_crash(&mut site, &mut ScrubStage::Tree));
        find_transient_damage(&site);
        let (_directory, database) = site.after_crash();
        assert!(finish(&database, ScrubStage::Tree) >= whole);
    }
}

#[test]
fn a_finding_during_a_pass_keeps_the_mark() {
    let site = master();
    find_transient_damage(&site);
    let flow = site.database.scrub(ScrubStage::Tree, &mut |stage, _| {
        if stage == ScrubStage::Tree {
            find_transient_damage(&site);
        }
        ControlFlow::Continue(())
    });
    assert!(flow.is_continue());
    assert!(site.database.damage().is_some());
}

#[test]
fn a_stored_position_inside_an_entry_is_not_damage() {
    let site = master();
    for lsn in [1_001, 400_003, u64::MAX - 1] {
        finish(&site.database, ScrubStage::Log { lsn, end: u64::MAX });
        assert_eq!(site.database.serve_from(), Lsn::ZERO);
    }
}
