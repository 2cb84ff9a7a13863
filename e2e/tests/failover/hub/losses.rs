//! Losses of hub and member instances. The other members keep serving, and all writes are eventually exchanged.

use rustix::process::Signal;
use tandem_e2e::process::ServerProcess;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::local::{Report, send};
use tandem_e2e::story::{Story, Writers, binary};

use super::{
    MEMBERS, cluster, forwarding, nothing_is_lost_or_copied, of_group, wait_for_next_relay, writers,
};
use crate::support::{
    lose_disk, nothing_is_lost, signal_all, wait_for_restart, wait_until_restored,
};

#[test]
#[ignore = "long"]
fn killed_primaries_of_the_hub_and_of_a_member_are_replaced() {
    let story = Story::begin();
    let local = cluster();
    let writers = writers(&local, "load");
    writers.wait_for_more(1000).unwrap();
    let before = local.wait_until_ready().unwrap();
    let (hub, member) = (
        before.primary("hub").unwrap(),
        before.primary("bj").unwrap(),
    );

    send(hub.pid.unwrap(), Signal::KILL).unwrap();
    let [from, to] = ["tj", "sh"].map(|name| local.service(name).unwrap());
    let pause = forwarding(from, to, "after-the-hub");
    wait_until_restored(&local, "hub", hub.epoch);
    writers.wait_for_more(500).unwrap();
    send(member.pid.unwrap(), Signal::KILL).unwrap();
    let after = wait_until_restored(&local, "bj", member.epoch);
    writers.wait_for_more(500).unwrap();

    let ledger = writers.finish().unwrap();
    // The voters may elect the same instance again, if it restarts in time.
    assert_ne!(after.primary("hub").unwrap().pid, hub.pid);
    assert_ne!(after.primary("bj").unwrap().name, member.name);
    assert_eq!(
        after.group("bj").unwrap().server_id,
        before.group("bj").unwrap().server_id
    );
    nothing_is_lost_or_copied(&story, &local, &ledger);
    story.says(format_args!(
        "forwarding paused for {} ms",
        pause.as_millis()
    ));
}

#[test]
#[ignore = "slow"]
fn one_of_three_hub_instances_is_enough() {
    let story = Story::begin();
    let local = cluster();
    let writers = writers(&local, "load");
    writers.wait_for_more(500).unwrap();
    let before = local.wait_until_ready().unwrap();
    let hub = before.primary("hub").unwrap();
    let mut others = of_group(&before, "hub").into_iter();
    let other = others.find(|member| member.name != hub.name).unwrap();
    signal_all(&[hub, other], Signal::STOP);
    let [from, to] = ["tj", "sh"].map(|name| local.service(name).unwrap());
    let pause = forwarding(from, to, "after-two");
    signal_all(&[hub, other], Signal::CONT);
    let ledger = writers.finish().unwrap();
    nothing_is_lost_or_copied(&story, &local, &ledger);
    story.says(format_args!(
        "forwarding paused for {} ms",
        pause.as_millis()
    ));
}

#[test]
#[ignore = "slow"]
fn members_keep_writing_without_a_hub() {
    let story = Story::begin();
    let local = cluster();
    let writers = writers(&local, "load");
    writers.wait_for_more(500).unwrap();
    let before = local.wait_until_ready().unwrap();
    let hub = of_group(&before, "hub");
    signal_all(&hub, Signal::STOP);
    writers.wait_for_more(3000).unwrap();
    signal_all(&hub, Signal::CONT);
    let ledger = writers.finish().unwrap();
    assert_eq!(ledger.unanswered(), 0, "clients noticed nothing");
    nothing_is_lost_or_copied(&story, &local, &ledger);
}

#[test]
#[ignore = "slow"]
fn a_hub_instance_without_its_data_is_rebuilt_and_no_member_notices() {
    let story = Story::begin();
    let local = cluster();
    let writers = writers(&local, "load");
    writers.wait_for_more(1000).unwrap();
    let before = local.wait_until_ready().unwrap();
    let masters = MEMBERS.map(|name| before.primary(name).unwrap().instance().unwrap());
    let resyncs = masters.map(|master| master.resyncs().unwrap());
    let hub = before.primary("hub").unwrap();
    let mut others = of_group(&before, "hub").into_iter();
    let replica = others.find(|member| member.name != hub.name).unwrap();
    lose_disk(&local, replica);
    wait_for_restart(&local, replica);
    writers.wait_for_more(500).unwrap();
    let ledger = writers.finish().unwrap();
    nothing_is_lost(&story, &local, &ledger);
    let after = masters.map(|master| master.resyncs().unwrap());
    assert_eq!(after, resyncs, "no link of a member was cut");
}

#[test]
#[ignore = "slow"]
fn a_hub_primary_without_its_data_loses_nothing_that_members_have() {
    let story = Story::begin();
    let local = cluster();
    let before = local.wait_until_ready().unwrap();
    let hub = before.primary("hub").unwrap();
    let mut replicas = of_group(&before, "hub");
    replicas.retain(|member| member.name != hub.name);
    signal_all(&replicas, Signal::STOP);
    let writers = writers(&local, "load");
    writers.wait_for_more(1000).unwrap();
    let ledger = writers.finish().unwrap();
    lose_disk(&local, hub);
    signal_all(&replicas, Signal::CONT);
    wait_until_restored(&local, "hub", hub.epoch);
    nothing_is_lost_or_copied(&story, &local, &ledger);
}

/// The local runtime starts servers without a role. Here one resumes its role, as a restarted container does.
#[test]
#[ignore = "long"]
fn a_restarted_primary_of_the_hub_resumes_without_an_operator() {
    let story = Story::begin();
    let mut local = cluster();
    let before = local.wait_until_ready().unwrap();
    let masters = MEMBERS.map(|name| before.primary(name).unwrap().instance().unwrap());
    let writers = Writers::start("load", &masters, 1, Pace::default());
    writers.wait_for_more(500).unwrap();
    let pid = before.primary("hub").unwrap().pid.unwrap();
    let words = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap();
    let words = words.replace("waiting", "resume");
    let words = words.split_terminator('\0').skip(1);
    // A restart keeps the environment, which names the deployment.
    let environment = std::fs::read_to_string(format!("/proc/{pid}/environ")).unwrap();
    let environment = environment.split('\0').filter_map(|it| it.split_once('='));

    local.kill_runtime();
    send(pid, Signal::KILL).unwrap();
    let mut command = std::process::Command::new(binary::path().unwrap());
    command.envs(environment);
    let output = local.data().join("resumed.log");
    let mut restarted = ServerProcess::spawn(command.args(words), &output).unwrap();
    let pause = forwarding(masters[0], masters[1], "after-the-restart");
    let ledger = writers.finish().unwrap();
    assert_eq!(ledger.unanswered(), 0, "clients noticed nothing");
    restarted.kill();
    std::fs::remove_file(output).unwrap();
    local.start_runtime(false).unwrap();
    nothing_is_lost_or_copied(&story, &local, &ledger);
    story.says(format_args!(
        "forwarding paused for {} ms",
        pause.as_millis()
    ));
}

#[test]
#[ignore = "slow"]
fn a_member_that_lost_its_primary_continues_from_the_log_after_a_hub_restart() {
    let story = Story::begin();
    let local = cluster();
    // Stop writing to the member first, because unreplicated writes are lost with the disk.
    let first = Writers::start("first", &[local.service("bj").unwrap()], 2, Pace::default());
    first.wait_for_more(1000).unwrap();
    let mut ledger = first.finish().unwrap();
    nothing_is_lost(&story, &local, &ledger);
    let before = local.wait_until_ready().unwrap();
    lose_disk(&local, before.primary("bj").unwrap());
    wait_until_restored(&local, "bj", before.primary("bj").unwrap().epoch);
    signal_all(&of_group(&before, "hub"), Signal::KILL);
    let endpoint = local.service("bj").unwrap();
    let second = Writers::start("second", &[endpoint], 2, Pace::default());
    second.wait_for_more(500).unwrap();
    ledger.merge(second.finish().unwrap());
    let after = wait_for_next_relay(&local, before.primary("hub").unwrap());
    let id = |report: &Report| report.group("bj").unwrap().server_id;
    assert_eq!(id(&before), id(&after));
    nothing_is_lost(&story, &local, &ledger);
}

#[test]
#[ignore = "slow"]
fn most_of_the_hub_loses_its_disks_while_a_member_fails_over() {
    let story = Story::begin();
    let local = cluster();
    let writers = writers(&local, "together");
    let report = local.wait_until_ready().unwrap();
    writers.wait_for_more(500).unwrap();
    let mut lost = of_group(&report, "hub");
    lost.sort_by_key(|instance| instance.role == "replica");
    lost.truncate(2);
    for instance in &lost {
        lose_disk(&local, instance);
    }
    send(report.primary("bj").unwrap().pid.unwrap(), Signal::KILL).unwrap();
    for instance in &lost {
        wait_for_restart(&local, instance);
    }
    writers.wait_for_more(500).unwrap();
    nothing_is_lost(&story, &local, &writers.finish().unwrap());
}
