//! Edits of `spec.maintenance` while clients write.

use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::local::Report;
use tandem_e2e::story::{Local, Story, wait_until_equal};

use super::support::{
    HEAL_TIMEOUT, TIMEOUT_FACTOR, light_load, lose_disk, nothing_is_lost, wait_for_later_epoch,
    wait_for_report, write_manifest, writer,
};

/// Starts a resource, and returns a function that replaces its `spec.maintenance`.
pub(crate) fn start(kind: &'static str, spec: &'static str) -> (Local, impl Fn(&str)) {
    let directory = ScratchDirectory::new(None).unwrap();
    let file = write_manifest(&directory, kind, spec);
    let edit = move |maintenance: &str| {
        let spec = format!("{spec}, maintenance: {{{maintenance}}}");
        write_manifest(&directory, kind, &spec);
    };
    (Local::start_file(&file, TIMEOUT_FACTOR).unwrap(), edit)
}

fn wait_for_reason(local: &Local, reason: &str) {
    let has_it = |report: &Report| report.conditions.iter().any(|one| one.reason == reason);
    wait_for_report(local, reason, has_it);
}

#[test]
#[ignore = "long"]
fn a_fenced_primary_hands_over_all_its_writes_and_returns_as_a_replica() {
    let story = Story::begin();
    let (local, edit) = start("DoubleMaster", "replicasPerMaster: 1");
    let (writers, old) = (light_load(&local, &["a", "b"]), writer(&local));
    edit(&format!("fenced: [{}]", old.name));
    let is_stopped = |report: &Report| report.member(&old.name).unwrap().role == "stopped";
    let report = wait_for_report(&local, "a stopped instance", is_stopped);

    let new = report.master(&old.slot).unwrap();
    local.signal(&new.name, Signal::KILL).unwrap();
    assert!(is_stopped(&wait_for_later_epoch(&local, new)));
    let (ledger, mut others) = (writers.finish().unwrap(), local.instances().unwrap());
    others.retain(|one| *one != old.instance().unwrap());
    wait_until_equal(&others, HEAL_TIMEOUT).unwrap();
    ledger.check_all(&others).unwrap();

    edit("");
    nothing_is_lost(&story, &local, &ledger);
    assert_eq!(
        local.report().unwrap().member(&old.name).unwrap().role,
        "replica"
    );
}

#[test]
#[ignore = "long"]
fn a_hub_cluster_hibernates_under_load_and_resumes_without_a_full_resync() {
    let story = Story::begin();
    let (local, edit) = start("HubCluster", "members: [{name: a}, {name: b}]");
    let writers = light_load(&local, &["a", "b"]);
    edit("hibernate: true");
    wait_for_reason(&local, "Hibernated");
    assert!(local.server_processes().is_empty());
    edit("");
    writers.wait_for_more(200).unwrap();
    nothing_is_lost(&story, &local, &writers.finish().unwrap());
    for instance in local.instances().unwrap() {
        assert_eq!(instance.resyncs().unwrap().0, 0);
    }
}

#[test]
#[ignore = "long"]
fn with_failover_paused_a_killed_primary_gets_its_role_back() {
    let story = Story::begin();
    let (local, edit) = start("DoubleMaster", "replicasPerMaster: 1");
    edit("pauseFailover: true");
    wait_for_reason(&local, "FailoverPaused");
    let (writers, old) = (light_load(&local, &["rw"]), writer(&local));
    local.signal(&old.name, Signal::KILL).unwrap();
    let report = wait_for_later_epoch(&local, &old);
    assert_eq!(report.master(&old.slot).unwrap().name, old.name);
    nothing_is_lost(&story, &local, &writers.finish().unwrap());
}

#[test]
#[ignore = "long"]
fn rw_leaves_a_master_whose_only_durable_replica_is_fenced() {
    let _story = Story::begin();
    let (local, edit) = start("DoubleMaster", "sync: {durableAcks: 1}");
    wait_for_reason(&local, "BothMastersWrite");
    let (old, report) = (writer(&local), local.report().unwrap());
    let mut members = report.members.iter();
    let replica = members.find(|one| one.slot == old.slot && one.name != old.name);
    edit(&format!("fenced: [{}]", replica.unwrap().name));
    wait_for_reason(&local, "OneMasterWrites");
    light_load(&local, &["rw"]).finish().unwrap();
    let has_moved = |_: &Report| writer(&local).slot != old.slot;
    wait_for_report(&local, "-rw at the other master", has_moved);
}

#[test]
#[ignore = "long"]
fn a_master_that_has_lost_its_volume_waits_for_the_other_also_after_a_restart() {
    let _story = Story::begin();
    let spec = "replicasPerMaster: 0, config: {return-timeout: '1'}";
    let (local, edit) = start("DoubleMaster", spec);
    let report = local.wait_until_ready().unwrap();
    let [live, lost] = ["a", "b"].map(|slot| report.master(slot).unwrap());
    let (live_at, lost_at) = (live.instance().unwrap(), lost.instance().unwrap());
    live_at.ask::<()>(&["SET", "balance", "500"]).unwrap();
    edit(&format!("fenced: [{}]", live.name));
    let is_stopped = |report: &Report| report.member(&live.name).unwrap().role == "stopped";
    wait_for_report(&local, "a stopped instance", is_stopped);

    let wait_for_refusal = |before: Option<u32>| {
        let is_new = |report: &Report| {
            let pid = report.member(&lost.name).unwrap().pid;
            pid.is_some() && pid != before
        };
        wait_for_report(&local, "another process", is_new);
        let refuses = || lost_at.refuses(&["PING"], "has lost its data").map(Some);
        wait_for("a refusal", HEAL_TIMEOUT, refuses).unwrap();
        local.report().unwrap().member(&lost.name).unwrap().pid
    };
    lose_disk(&local, lost);
    let first = wait_for_refusal(lost.pid);
    local.signal(&lost.name, Signal::KILL).unwrap();
    wait_for_refusal(first);

    edit("");
    let read = || lost_at.ask::<Option<u32>>(&["GET", "balance"]).map(Some);
    assert_eq!(
        wait_for("an answer", HEAL_TIMEOUT, read).unwrap(),
        Some(500)
    );
}
