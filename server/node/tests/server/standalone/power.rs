//! All machines lose power, and one disk does not survive.
//!
//! A copy of a running server's files stands for its disk, and another boot id for the restart of its machine.

use super::await_obstacle;
use crate::elections::{
    assert_continues, await_group, await_primary, copy_directory, prepare, start, wipe,
};
use crate::support::{Site, until};
use std::sync::Arc;
use tandem_instance::base::machine::{Clocks, Machine, SystemClocks};
use tandem_merge::steady::Reading;

struct NextBoot;

impl Clocks for NextBoot {
    fn read(&self) -> Reading {
        SystemClocks.read()
    }

    fn boot_id(&self) -> String {
        "next".to_owned()
    }
}

/// Whether a voter has stored that a restart of its machine may lose acknowledged writes.
fn is_exposed(site: &Site) -> bool {
    let standing = std::fs::read(site.directory().join("quorum.json")).expect("a standing");
    String::from_utf8_lossy(&standing).contains(&SystemClocks.boot_id())
}

/// Ends all servers, and starts the first two as their machines would after a power cut. The third has lost its disk.
fn cut_power(sites: &mut [Site; 3]) {
    let standings = sites.each_ref().map(|site| {
        let copy = tempfile::tempdir().expect("a directory");
        let standing = copy.path().join("quorum.json");
        std::fs::copy(site.directory().join("quorum.json"), standing).expect("a copy");
        copy
    });
    sites.iter_mut().rev().for_each(Site::end);
    wipe(&mut sites[2]);
    for (site, standing) in sites.iter_mut().zip(standings).take(2) {
        copy_directory(standing.path(), &site.directory());
        site.begin_on(Machine {
            clocks: Arc::new(NextBoot),
            ..Machine::default()
        });
    }
}

/// Returns a group that has lost power while its writes were not known to be on disk.
fn group_in_doubt() -> [Site; 3] {
    let mut sites = prepare::<3>();
    for site in &mut sites {
        site.configure(&["--appendfsync", "no"]);
    }
    let mut sites = start(sites);
    cut_power(&mut sites);
    let obstacle = await_obstacle(&sites[1], "REPLICAOF NO ONE FORCE");
    assert!(obstacle.contains("lost"), "{obstacle}");
    sites
}

/// Starts a group that acknowledges writes before they are synced, unless it is idle.
fn group_that_rests() -> [Site; 3] {
    let mut sites = prepare::<3>();
    for site in &mut sites {
        site.configure(&["--appendfsync", "everysec"]);
    }
    start(sites)
}

#[test]
fn two_voters_of_a_default_group_elect_although_it_was_busy() {
    let mut sites = start(prepare::<3>());
    let mut client = sites[0].client();
    for _ in 0..100 {
        client.integer(&["INCR", "busy"]);
    }
    cut_power(&mut sites);
    let mut client = sites[await_primary(&sites[..2])].client();
    client.expect(&[("GET busy", "100")]);
}

#[test]
fn two_voters_elect_if_the_group_was_idle() {
    let mut sites = group_that_rests();
    until("no voter is exposed", || !sites.iter().any(is_exposed));
    cut_power(&mut sites);
    assert_continues(&sites[await_primary(&sites[..2])]);
    sites[2].begin();
    assert_continues(&sites[await_group(&sites)]);
}

#[test]
fn an_idle_group_stops_waiting_for_syncs_when_writes_continue() {
    let mut sites = group_that_rests();
    sites[2].end();
    until("no voter is exposed", || !sites[..2].iter().any(is_exposed));
    let mut client = sites[0].client();
    until("both voters count unsynced writes again", || {
        client.integer(&["INCR", "count"]);
        sites[..2].iter().all(is_exposed)
    });
}

#[test]
fn voters_in_doubt_need_force_while_the_third_may_return() {
    let mut sites = group_in_doubt();
    let mut client = sites[1].client();
    client.fails_saying(&["REPLICAOF", "NO", "ONE"], "FORCE");
    let reply = client.line("REPLICAOF NO ONE FORCE");
    assert!(reply.starts_with("OK") && reply.contains("lost"), "{reply}");
    assert_eq!(await_primary(&sites[..2]), 1);
    assert_continues(&sites[1]);
    sites[2].begin();
    assert_eq!(await_group(&sites), 1);
}

#[test]
fn voters_in_doubt_need_no_force_once_the_third_is_known_to_be_empty() {
    let mut sites = group_in_doubt();
    sites[2].begin();
    until("the promotion is accepted", || {
        sites[0].client().line("REPLICAOF NO ONE").starts_with("OK")
    });
    assert_continues(&sites[await_group(&sites)]);
}

#[test]
fn force_does_not_promote_a_minority() {
    let mut sites = group_in_doubt();
    sites[0].end();
    let forced = ["REPLICAOF", "NO", "ONE", "FORCE"];
    sites[1].client().fails_with(&forced, "NOREPLICAS");
}
