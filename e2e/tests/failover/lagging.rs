//! A primary fails while its replicas lack some of its writes.

use rustix::process::Signal;
use tandem_e2e::story::Story;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::local::Report;

use super::maintenance::start;
use super::support::{
    light_load, nothing_is_lost, pair, set_cut, signal_all, wait_for_report, wait_until_restored,
};

/// Cuts off `behind` of the two replicas, and kills the primary together with the remaining ones.
fn lose_all_that_are_ahead(story: &Story, behind: usize) {
    // `durableAcks` is off, because it would keep the primary from getting ahead when all replicas are cut off.
    let (local, _edit) = start("DoubleMaster", "replicasPerMaster: 2");
    let writers = light_load(&local, &["a", "b"]);
    let report = local.report().unwrap();
    let old = report.master("a").unwrap();
    let mut group: Vec<_> = report
        .members
        .iter()
        .filter(|one| one.slot == "a")
        .collect();
    group.sort_by_key(|one| one.is_master());
    let (behind, ahead) = group.split_at(behind);
    for replica in behind {
        set_cut(replica, true);
    }
    old.instance()
        .unwrap()
        .ask::<()>(&["SET", "late", "1"])
        .unwrap();
    writers.wait_for_more(3000).unwrap();
    assert_eq!(
        local.report().unwrap().master("a").unwrap().epoch,
        old.epoch,
        "the cut alone changes no role"
    );
    assert!(
        !behind[0]
            .instance()
            .unwrap()
            .ask::<bool>(&["EXISTS", "late"])
            .unwrap()
    );

    signal_all(ahead, Signal::KILL);
    for replica in behind {
        set_cut(replica, false);
    }
    wait_until_restored(&local, "a", old.epoch);
    nothing_is_lost(story, &local, &writers.finish().unwrap());
}

#[test]
#[ignore = "slow"]
fn a_primary_killed_with_its_best_replica_loses_nothing() {
    lose_all_that_are_ahead(&Story::begin(), 1);
}

#[test]
#[ignore = "slow"]
fn a_primary_killed_while_all_replicas_are_cut_off_loses_nothing() {
    lose_all_that_are_ahead(&Story::begin(), 2);
}

#[test]
#[ignore = "long"]
fn a_primary_killed_during_the_full_resync_of_its_replica_loses_nothing() {
    let story = Story::begin();
    let local = pair();
    let load = Load::new("k", 0..30_000);
    load.write(local.service("a").unwrap(), 2).unwrap();
    let writers = light_load(&local, &["a", "b"]);
    let report = local.report().unwrap();
    let replica = report.replica().unwrap();
    let (old, client) = (
        report.master(&replica.slot).unwrap(),
        replica.instance().unwrap(),
    );
    let throttle = |rate| {
        client
            .ask::<()>(&["CONFIG", "SET", "throttle-bytes-per-second", rate])
            .unwrap();
    };
    // The replica has the data, so little more than digests has to pass.
    throttle("3000");
    let port = old.instance().unwrap().port.to_string();
    client
        .ask::<()>(&["SLAVEOF", "127.0.0.1", &port, "force"])
        .unwrap();
    let copies = |report: &Report| {
        let mut links = report.member(&replica.name).unwrap().links.iter();
        links.any(|link| link.state == "full_resync")
    };
    wait_for_report(&local, "a full resync", copies);
    local.signal(&old.name, Signal::KILL).unwrap();
    throttle("0");
    wait_until_restored(&local, &old.slot, old.epoch);
    nothing_is_lost(&story, &local, &writers.finish().unwrap());
    load.check(client, &[]).unwrap();
}
