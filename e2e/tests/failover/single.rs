//! A `SingleMaster`: a failover, scaling, and the way to two masters.

use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::local::Report;
use tandem_e2e::story::{Local, Story, Writers};

use super::support::{
    HEAL_TIMEOUT, TIMEOUT_FACTOR, light_load, nothing_is_lost, set_cut, signal_all,
    wait_for_report, wait_until_restored, write_manifest,
};

#[test]
fn the_example_survives_a_kill_and_tells_sentinel_clients_where_the_master_is() {
    let story = Story::begin();
    let local = Local::start("single-master.yaml", TIMEOUT_FACTOR).unwrap();
    let writers = light_load(&local, &["rw"]);
    let old = local.report().unwrap().master("a").unwrap().clone();
    local.signal(&old.name, Signal::KILL).unwrap();
    let report = wait_until_restored(&local, "a", old.epoch);
    writers.wait_for_more(200).unwrap();
    nothing_is_lost(&story, &local, &writers.finish().unwrap());

    let new = report.master("a").unwrap().instance().unwrap();
    let port = new.status().unwrap().rw.unwrap().port.to_string();
    let sentinel = local.service("sentinel").unwrap();
    let is_named = || {
        let address: Vec<String> =
            sentinel.ask(&["SENTINEL", "get-master-addr-by-name", "mymaster"])?;
        Ok((address == ["127.0.0.1", port.as_str()]).then_some(()))
    };
    wait_for("the new master's address", HEAL_TIMEOUT, is_named).unwrap();
}

#[test]
#[ignore = "long"]
fn one_instance_grows_to_a_group_and_then_to_two_masters_under_load() {
    let story = Story::begin();
    let directory = ScratchDirectory::new(None).unwrap();
    let write = |kind: &str, spec: &str| write_manifest(&directory, kind, spec);
    let wait_for_instances = |local: &Local, count: usize| {
        let is_complete = |report: &Report| {
            report.members.len() == count && report.is("Redundant") && report.is("Ready")
        };
        wait_for_report(local, "all instances", is_complete)
    };
    let file = write("SingleMaster", "replicas: 0");
    let mut local = Local::start_file(&file, TIMEOUT_FACTOR).unwrap();
    let writers = light_load(&local, &["rw"]);
    write("SingleMaster", "replicas: 2");
    let before = wait_for_instances(&local, 3);
    writers.wait_for_more(200).unwrap();

    // As on Kubernetes, the instances keep running while one resource replaces the other.
    local.kill_runtime();
    write(
        "DoubleMaster",
        "replicasPerMaster: 2, sync: {mode: Quorum}, sentinel: {enabled: true}",
    );
    local.start_runtime(false).unwrap();
    let after = wait_for_instances(&local, 6);
    for old in &before.members {
        assert_eq!(
            after.member(&old.name).unwrap().pid,
            old.pid,
            "{}",
            old.name
        );
    }
    assert_eq!(
        after.group("a").unwrap().primary,
        before.group("a").unwrap().primary
    );

    writers.wait_for_more(200).unwrap();
    let mut ledger = writers.finish().unwrap();
    story.says(format_args!("longest gap: {:?}", ledger.longest_gap()));
    let at_b = Writers::start("b", &[local.service("b").unwrap()], 1, Pace::default());
    at_b.wait_for_more(200).unwrap();
    ledger.merge(at_b.finish().unwrap());
    nothing_is_lost(&story, &local, &ledger);
}

#[test]
#[ignore = "long"]
fn a_key_that_the_successor_renews_survives_its_expiry_on_the_old_primary() {
    let _story = Story::begin();
    let directory = ScratchDirectory::new(None).unwrap();
    let file = write_manifest(&directory, "SingleMaster", "replicas: 1");
    let local = Local::start_file(&file, TIMEOUT_FACTOR).unwrap();
    let report = local.report().unwrap();
    let old = report.master("a").unwrap();
    let primary = old.instance().unwrap();
    let replica = report.replica().unwrap().instance().unwrap();
    let removed = || {
        let stats: redis::InfoDict = primary.ask(&["INFO", "stats"]).unwrap();
        stats.get::<u64>("expired_keys").unwrap()
    };
    let wait_for_sweep = || {
        let before = removed();
        primary
            .ask::<()>(&["SET", "brief", "v", "PX", "50"])
            .unwrap();
        let is_removed = || Ok((removed() > before).then_some(()));
        wait_for("a sweep", HEAL_TIMEOUT, is_removed).unwrap();
    };
    primary.ask::<()>(&["SET", "k", "v", "EX", "500"]).unwrap();
    let copy = || replica.ask::<Option<String>>(&["GET", "k"]);
    wait_for("the replica's copy", HEAL_TIMEOUT, copy).unwrap();
    let neighbour = || Ok(Some(primary.status()?.neighbours).filter(|it| !it.is_empty()));
    wait_for("the replica's address", HEAL_TIMEOUT, neighbour).unwrap();
    wait_for_sweep();

    set_cut(old, true);
    let is_alone = || Ok(primary.status()?.receivers.is_empty().then_some(()));
    wait_for("the end of the link", HEAL_TIMEOUT, is_alone).unwrap();
    primary.ask::<()>(&["PEXPIRE", "k", "10"]).unwrap();
    wait_for_sweep();
    primary.ask::<()>(&["SET", "last", "v"]).unwrap();
    signal_all(&[old], Signal::STOP);
    let renew = || replica.ask::<bool>(&["EXPIRE", "k", "900"]).map(Some);
    assert!(wait_for("the failover", HEAL_TIMEOUT, renew).unwrap());

    signal_all(&[old], Signal::KILL);
    let last = || replica.ask::<Option<String>>(&["GET", "last"]);
    wait_for("the writes of the old primary", HEAL_TIMEOUT, last).unwrap();
    assert!(replica.ask::<i64>(&["TTL", "k"]).unwrap() > 500);
}
