//! A member that is away while the hub changes continues from the log.

use rustix::process::Signal;
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::local::{Member, send};
use tandem_e2e::story::{Local, Story, Writers, scaled};

use super::{MEMBERS, PATIENT, manifest, nothing_is_lost_or_copied, of_group, wait_for_next_relay};
use crate::support::{TIMEOUT_FACTOR, signal_all};

/// Kills the hub's primary while a member is absent, and then lets the member return.
fn survive(hub_instances: u8) {
    let story = Story::begin();
    let directory = ScratchDirectory::new(None).unwrap();
    let more = format!("  hub: {{instances: {hub_instances}}}\n{PATIENT}");
    let manifest = manifest(&directory, &MEMBERS, &more);
    let local = Local::start_file(&manifest, TIMEOUT_FACTOR).unwrap();
    let endpoints = ["bj", "tj"].map(|member| local.service(member).unwrap());
    let writers = Writers::start("away", &endpoints, 1, Pace::default());
    writers.wait_for_more(500).unwrap();
    let before = local.wait_until_ready().unwrap();
    let away: Vec<&Member> = of_group(&before, "sh");
    signal_all(&away, Signal::STOP);
    let load = Load::new("spooled", 0..scaled(300_000)).with_value_bytes(1000);
    load.write(endpoints[0], 2).unwrap();
    let hub = before.primary("hub").unwrap();
    send(hub.pid.unwrap(), Signal::KILL).unwrap();
    wait_for_next_relay(&local, hub);
    writers.wait_for_more(500).unwrap();
    signal_all(&away, Signal::CONT);
    let ledger = writers.finish().unwrap();
    nothing_is_lost_or_copied(&story, &local, &ledger);
    for instance in local.instances().unwrap() {
        load.check(instance, &[]).unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn an_absent_member_continues_from_the_log_after_a_hub_failover() {
    survive(3);
}

#[test]
#[ignore = "slow"]
fn an_absent_member_continues_from_the_log_after_a_hub_restart() {
    survive(1);
}
