//! Quorum mode under the operator: changes of the mode, lost volumes, restores, and a missing operator.

use std::time::Duration;

use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::local::{Member, Report, send};
use tandem_e2e::story::{Instance, Local, Server, Story};
use tandem_support::slow_disk::SlowDisk;

use super::support::{
    HEAL_TIMEOUT, TIMEOUT_FACTOR, light_load, lose_disk, nothing_is_lost, set_cut, signal_all,
    status_json, tandem, wait_for_report, wait_until_restored, write_manifest,
};

/// A resource whose manifest a test changes.
struct Resource {
    local: Local,
    kind: &'static str,
    directory: ScratchDirectory,
}

impl Resource {
    fn start(kind: &'static str, spec: &str) -> Self {
        let directory = ScratchDirectory::new(None).unwrap();
        let file = write_manifest(&directory, kind, spec);
        let local = Local::start_file(&file, TIMEOUT_FACTOR).unwrap();
        Self {
            local,
            kind,
            directory,
        }
    }

    /// Changes the specification, and waits until the mode has taken effect.
    fn change(&self, spec: &str, mode: &str) -> Report {
        let spec = format!("{spec} sync: {{mode: {mode}}}");
        write_manifest(&self.directory, self.kind, &spec);
        let is_done = |report: &Report| {
            let has_mode = |member: &Member| {
                let status = member.instance().and_then(Instance::status);
                status.is_ok_and(|it| it.quorum.is_some() == (mode == "Quorum"))
            };
            report.is("Ready")
                && report.members.iter().all(has_mode)
                && status_json(&self.local)["syncMode"] == mode
        };
        wait_for_report(&self.local, mode, is_done);
        // That report was taken before the mode was checked.
        self.wait_for_elections((mode == "Quorum").then_some("Automatic"));
        self.local.wait_until_ready().unwrap()
    }

    fn wait_for_elections(&self, state: Option<&str>) {
        let has_state = |_: &Report| {
            let status = status_json(&self.local);
            let mut groups = status["groups"].as_array().unwrap().iter();
            groups.all(|it| it["elections"].as_str() == state)
        };
        wait_for_report(&self.local, "the state of the elections", has_state);
    }
}

/// Waits until a primary has three voters. A replica that has never caught up cannot stand in for a lost one.
fn wait_for_all_voters(primary: Instance) {
    let are_in_sync = || {
        Ok(primary
            .status()?
            .leader()
            .filter(|it| it.in_sync.len() == 3)
            .map(drop))
    };
    wait_for("all voters", HEAL_TIMEOUT, are_in_sync).unwrap();
}

#[test]
#[ignore = "long"]
fn a_pair_enters_and_leaves_quorum_mode_under_load_and_loses_nothing_with_a_disk() {
    let story = Story::begin();
    let disk = SlowDisk::enter(Duration::from_millis(5)).unwrap();
    let spec = "replicasPerMaster: 2,";
    let pair = Resource::start("DoubleMaster", spec);
    let writers = light_load(&pair.local, &["rw"]);
    let old = pair.change(spec, "Quorum").primary("a").unwrap().clone();
    writers.wait_for_more(200).unwrap();
    wait_for_all_voters(old.instance().unwrap());
    lose_disk(&pair.local, &old);
    wait_until_restored(&pair.local, "a", old.epoch);
    writers.wait_for_more(200).unwrap();
    pair.change(spec, "Async");
    writers.wait_for_more(200).unwrap();
    let ledger = writers.finish().unwrap();
    nothing_is_lost(&story, &pair.local, &ledger);
    assert!(
        disk.sync_count() >= ledger.acknowledged(),
        "a write was not synced"
    );
}

#[test]
fn with_most_volumes_lost_the_failover_waits_until_the_user_accepts_the_loss() {
    let _story = Story::begin();
    let single = Resource::start("SingleMaster", "replicas: 2");
    let (local, rw) = (&single.local, single.local.service("rw").unwrap());
    let report = single.change("", "Quorum");
    let (primary, replica) = (report.primary("a").unwrap(), report.replica().unwrap());
    rw.ask::<()>(&["SET", "k", "1"]).unwrap();
    rw.ask::<()>(&["WAIT", "2", "0"]).unwrap();
    send(replica.pid.unwrap(), Signal::STOP).unwrap();
    lose_disk(local, primary);
    lose_disk(local, replica);
    let is_blocked = |report: &Report| {
        let text = status_json(local)["conditions"].to_string();
        let is_back = |old: &Member| {
            report
                .member(&old.name)
                .is_ok_and(|it| it.role == "waiting")
        };
        report.is("FailoverBlocked")
            && text.contains("spec.sync.mode: Async")
            && is_back(primary)
            && is_back(replica)
    };
    wait_for_report(local, "the remedy", is_blocked);

    single.change("", "Async");
    single.change("", "Quorum");
    assert_eq!(rw.ask::<u32>(&["INCR", "k"]).unwrap(), 2);
}

#[test]
fn an_isolation_is_reported_as_a_failover_and_a_leader_outlives_the_volumes_of_its_voters() {
    let _story = Story::begin();
    let single = Resource::start("SingleMaster", "replicas: 2");
    let local = &single.local;
    let old = single.change("", "Quorum").primary("a").unwrap().clone();
    set_cut(&old, true);
    let is_reported = |_: &Report| status_json(local)["lastFailure"]["from"] == old.name;
    wait_for_report(local, "the report of the election", is_reported);
    let failure = &status_json(local)["lastFailure"];
    assert!(failure["outageMs"].as_u64() > Some(0), "{failure}");
    set_cut(&old, false);

    let report = wait_until_restored(local, "a", old.epoch);
    let leader = report.primary("a").unwrap();
    let primary = leader.instance().unwrap();
    primary.ask::<()>(&["SET", "k", "1"]).unwrap();
    let others: Vec<&Member> = report
        .members
        .iter()
        .filter(|it| it.name != leader.name)
        .collect();
    signal_all(&others, Signal::STOP);
    for other in others {
        lose_disk(local, other);
    }
    wait_until_restored(local, "a", leader.epoch);
    single.wait_for_elections(Some("Automatic"));
    assert_eq!(primary.ask::<u32>(&["INCR", "k"]).unwrap(), 2);
}

#[test]
#[ignore = "long"]
fn elections_return_after_a_pause_a_hibernation_and_a_time_with_two_voters() {
    let story = Story::begin();
    let single = Resource::start("SingleMaster", "replicas: 2");
    let local = &single.local;
    let edit = |spec: &str| write_manifest(&single.directory, single.kind, spec);
    let old = single.change("", "Quorum").primary("a").unwrap().clone();
    let writers = light_load(local, &["rw"]);
    edit("maintenance: {pauseFailover: true}");
    single.wait_for_elections(Some("Paused"));
    local.signal(&old.name, Signal::KILL).unwrap();
    let report = wait_until_restored(local, "a", old.epoch);
    assert_eq!(report.primary("a").unwrap().name, old.name);
    single.change("", "Quorum");

    for (spec, count) in [
        ("maintenance: {hibernate: true}", 0),
        ("replicas: 1, sync: {mode: Quorum}", 2),
    ] {
        edit(spec);
        wait_for_report(local, spec, |_| local.server_processes().len() == count);
        single.change("", "Quorum");
        writers.wait_for_more(200).unwrap();
    }
    nothing_is_lost(&story, local, &writers.finish().unwrap());
}

#[test]
fn a_restore_is_complete_when_a_majority_has_it() {
    let _story = Story::begin();
    let (source, store) = (
        Server::start(&[]).unwrap(),
        ScratchDirectory::new(None).unwrap(),
    );
    source.instance().ask::<()>(&["SET", "k", "saved"]).unwrap();
    let single = Resource::start("SingleMaster", "replicas: 2");
    let old = single.change("", "Quorum").primary("a").unwrap().clone();
    let rw = single.local.service("rw").unwrap();
    wait_for_all_voters(rw);
    for (verb, server) in [("backup", source.instance()), ("restore", rw)] {
        let output = tandem(
            &[verb, "--server", &server.address().to_string()],
            store.path(),
        );
        assert!(output.status.success(), "{output:?}");
    }
    lose_disk(&single.local, &old);
    wait_until_restored(&single.local, "a", old.epoch);
    assert_eq!(rw.ask::<String>(&["GET", "k"]).unwrap(), "saved");
}

#[test]
fn a_group_serves_while_its_operator_is_down_and_a_replica_fails() {
    let _story = Story::begin();
    let mut single = Resource::start("SingleMaster", "replicas: 2");
    let report = single.change("", "Quorum");
    let primary = report.primary("a").unwrap().instance().unwrap();
    wait_for_all_voters(primary);
    single.local.kill_runtime();
    send(report.replica().unwrap().pid.unwrap(), Signal::KILL).unwrap();
    let is_alone_with_one =
        || Ok((primary.status()?.leader().unwrap().in_sync.len() == 2).then_some(()));
    wait_for("the loss of a voter", HEAL_TIMEOUT, is_alone_with_one).unwrap();
    assert_eq!(primary.ask::<u32>(&["INCR", "k"]).unwrap(), 1);
    let other = report
        .members
        .iter()
        .rfind(|it| it.role == "replica")
        .unwrap();
    other
        .instance()
        .unwrap()
        .refuses(&["REPLICAOF", "NO", "ONE"], "kubectl tandem")
        .unwrap();
}
