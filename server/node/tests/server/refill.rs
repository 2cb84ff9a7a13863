//! Damaged instances, which serve what they can read until another one has repaired or refilled them.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use tandem_proto::StoredDatabase;
use tandem_store::Lsn;
use tandem_store::database::{Retention, ScrubStage};

use crate::healing::saved_table;
use crate::quorum::{await_voters, group};
use crate::support::{Site, bulk, converged, pair, until};

const KEYS: usize = 1_000;

fn value() -> String {
    "value".repeat(40)
}

/// Returns two masters that have stopped, with their tables. Only those have the keys.
fn stopped_pair() -> [(Site, PathBuf); 2] {
    let (one, two) = pair(&["--scrub-rate", "0"]);
    let mut client = one.client();
    for key in 0..KEYS {
        client.ok(&["SET", &format!("key:{key}"), &value()]);
    }
    converged(&one, &two);
    [one, two].map(|mut site| {
        site.database(StoredDatabase(0)).begin_segment();
        site.database(StoredDatabase(0)).sync().expect("syncs");
        let table = saved_table(&site);
        let purged = site
            .database(StoredDatabase(0))
            .purge(Lsn::MAX, Retention::default());
        assert!(purged.expect("purges").0 > 0);
        site.end();
        (site, table)
    })
}

/// Flips a bit at this percentage of a file.
fn flip(path: &Path, percent: usize) {
    let mut bytes = std::fs::read(path).expect("a file");
    let at = bytes.len() * percent / 100;
    bytes[at] ^= 1;
    let file = std::fs::File::options().write(true).open(path);
    file.and_then(|it| it.write_all_at(&bytes[at..=at], at as u64))
        .expect("a writable file");
}

/// Returns the keys that do not have their first value.
fn unreadable(site: &Site) -> BTreeSet<String> {
    let mut client = site.client();
    let keys = (0..KEYS).map(|key| format!("key:{key}"));
    keys.filter(|key| client.call(&["GET", key]) != bulk(&value()))
        .collect()
}

fn wait_for_reason(site: &Site, part: &str) {
    until(part, || {
        let reason = site.status().not_eligible_reason;
        reason.is_some_and(|it| it.contains(part))
    });
}

#[test]
fn voters_with_different_bad_blocks_repair_each_other() {
    let sites = group(&["--scrub-rate", "0"]);
    let mut all = vec!["MSET".to_owned()];
    for key in 0..KEYS {
        all.extend([format!("key:{key}"), value()]);
    }
    sites[0].client().ok(&all);
    let tables = sites.each_ref().map(|site| {
        converged(&sites[0], site);
        saved_table(site)
    });
    for (table, percent) in tables.iter().zip([20, 50, 80]) {
        flip(table, percent);
    }
    for site in &sites {
        let unpaced = &mut |_, _| ControlFlow::Continue(());
        assert!(
            site.database(StoredDatabase(0))
                .scrub(ScrubStage::Tree, unpaced)
                .is_continue()
        );
    }
    for (site, table) in sites.iter().zip(&tables) {
        until("the table is replaced", || {
            site.status().eligible && !table.exists()
        });
        converged(&sites[0], site);
    }
    assert!(
        tables[0].parent().unwrap().exists(),
        "the primary keeps its tree"
    );
}

#[test]
#[ignore = "long"]
fn masters_with_different_bad_blocks_repair_each_other_during_writes() {
    let [(mut one, first), (mut two, second)] = stopped_pair();
    flip(&first, 20);
    flip(&second, 60);
    one.begin();
    two.begin();
    // Each link meets a write to a key that its receiver cannot read.
    let mut clients = [one.client(), two.client()];
    for key in 0..KEYS {
        clients[key % 2].call(&["SET", &format!("key:{key}"), &value()]);
    }
    until("the tables are replaced", || {
        !first.exists() && !second.exists()
    });
    for site in [&one, &two] {
        until("it is intact", || site.status().eligible);
        assert_eq!(unreadable(site), BTreeSet::new());
        assert_eq!(site.client().integer(&["DBSIZE"]), KEYS as i64);
    }
    converged(&one, &two);
}

#[test]
#[ignore = "long"]
fn masters_with_the_same_bad_block_keep_their_data_and_heal_once_one_is_intact() {
    let [(mut one, first), (mut two, second)] = stopped_pair();
    flip(&first, 20);
    flip(&second, 20);
    one.begin();
    two.begin();
    let lacking = unreadable(&one);
    assert!(!lacking.is_empty());

    wait_for_reason(&one, "its data is damaged too");
    assert_eq!(unreadable(&one), lacking);
    for (writer, reader, key) in [(&one, &two, "from one"), (&two, &one, "from two")] {
        writer.client().ok(&["SET", key, "1"]);
        reader.client().wait_for_value(key, "1");
    }

    flip(&second, 20);
    until("both are intact", || {
        one.status().eligible && two.status().eligible
    });
    assert_eq!(unreadable(&one), BTreeSet::new());
    converged(&one, &two);
}

#[test]
fn a_master_takes_writes_during_its_refill_and_outlasts_its_source() {
    let [(mut one, table), (mut two, _)] = stopped_pair();
    flip(&table, 50);
    two.begin();
    let held = two.hold("full-resync");
    one.begin();
    let lacking = unreadable(&one);
    wait_for_reason(&one, "being refilled from");
    two.end();
    drop(held);
    wait_for_reason(&one, "waiting for a refill from");
    assert_eq!(unreadable(&one), lacking);

    let mut keys = (0..KEYS).map(|key| format!("key:{key}"));
    let deleted = keys.find(|key| !lacking.contains(key)).unwrap();
    assert_eq!(one.client().integer(&["DEL", &deleted]), 1);
    assert_eq!(one.client().integer(&["INCR", "counter"]), 1);
    let incarnation = one.status().incarnation;
    two.begin();
    until("it is intact", || one.status().eligible && !table.exists());
    assert_eq!(one.status().incarnation, incarnation);
    assert_eq!(one.client().integer(&["INCR", "counter"]), 2);
    assert_eq!(unreadable(&one), BTreeSet::from([deleted]));
    converged(&one, &two);
}

#[test]
#[ignore = "long"]
fn a_master_whose_log_needs_a_damaged_block_starts_with_its_other_keys() {
    let [(mut one, table), (mut two, _)] = stopped_pair();
    one.begin();
    let mut client = one.client();
    client.ok(&["SET", "count", "old"]);
    let mut all = vec!["MSET".to_owned(), "count".to_owned(), "new".to_owned()];
    for key in (0..KEYS).step_by(2) {
        all.extend([format!("key:{key}"), value()]);
    }
    client.ok(&all);
    client.ok(&["SET", "only here", "1"]);
    one.end();
    flip(&table, 50);

    one.begin();
    let lacking = unreadable(&one);
    assert!((KEYS / 2..KEYS * 6 / 10).contains(&lacking.len()));
    assert_eq!(one.client().text(&["GET", "only here"]), "1");
    one.client().error(&["GET", "count"]);
    wait_for_reason(&one, "waiting for an intact instance");

    two.begin();
    until("it is refilled", || one.status().writable);
    assert_eq!(unreadable(&one), BTreeSet::new());
    assert_eq!(one.client().text(&["GET", "count"]), "new");
    converged(&one, &two);
}

/// Sets all keys on the first instance, and waits for the others.
fn set_all(sites: &[Site], value: &str) {
    let mut all = vec!["MSET".to_owned()];
    for key in 0..KEYS {
        all.extend([format!("key:{key}"), value.to_owned()]);
    }
    sites[0].client().ok(&all);
    for site in sites {
        converged(&sites[0], site);
    }
}

/// Restarts all instances with different bad blocks that their replays need, and waits until they have healed.
fn heal_after_damaged_start(sites: &mut [Site]) {
    set_all(sites, &"older".repeat(40));
    for site in &*sites {
        site.database(StoredDatabase(0)).begin_segment();
        site.database(StoredDatabase(0)).sync().expect("syncs");
    }
    let tables: Vec<PathBuf> = sites.iter().map(saved_table).collect();
    set_all(sites, &value());
    for ((site, table), percent) in sites.iter_mut().zip(&tables).zip([20, 50, 80]) {
        let purged = site
            .database(StoredDatabase(0))
            .purge(Lsn::MAX, Retention::default());
        assert!(purged.expect("purges").0 > 0);
        site.end();
        flip(table, percent);
    }
    sites.iter_mut().for_each(Site::begin);
    for site in &*sites {
        until("it is intact", || site.status().eligible);
        assert_eq!(site.database(StoredDatabase(0)).cells.keys(), KEYS as i64);
    }
}

#[test]
fn masters_whose_logs_all_need_a_bad_block_heal() {
    let mut sites: [Site; 2] = pair(&["--scrub-rate", "0"]).into();
    heal_after_damaged_start(&mut sites);
    for site in &sites {
        until("it is writable", || site.status().writable);
        assert_eq!(unreadable(site), BTreeSet::new());
    }
    set_all(&sites, "later");
}

#[test]
#[ignore = "long"]
fn voters_whose_logs_all_need_a_bad_block_heal() {
    let mut sites = group(&["--scrub-rate", "0"]);
    heal_after_damaged_start(&mut sites);
    await_voters(&sites[0], 3);
    assert_eq!(unreadable(&sites[0]), BTreeSet::new());
    converged(&sites[0], &sites[1]);
    converged(&sites[0], &sites[2]);
}
