//! A member of a hub that runs in another cluster, and can only dial out.

use std::time::Instant;

use rustix::process::Signal;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::local::Report;
use tandem_e2e::story::{Story, wait_until_equal};

use super::{Site, nothing_is_lost};
use crate::support::{HEAL_TIMEOUT, wait_for_report, wait_until_restored};

const EXTERNAL: &str = ", {name: tj, external: {secretName: invitation}}";

fn wait_for_state(hub: &Site, state: &str) -> Report {
    let holds = |report: &Report| report.group("tj").is_ok_and(|group| group.state == state);
    wait_for_report(&hub.local, state, holds)
}

#[test]
#[ignore = "slow"]
fn an_external_member_joins_follows_a_failover_of_the_hub_and_hands_over_its_writes() {
    let story = Story::begin();
    let members = "{name: gz, replicas: 0}, {name: sh, replicas: 0}";
    let spec = format!("members: [{members}{EXTERNAL}], hub: {{instances: 2}}");
    let (mut hub, tj) = (Site::start("HubCluster", &spec), Site::pair(0));
    assert!(!wait_for_state(&hub, "Joining").is("Connected"));
    let writers = [hub.writers("gz"), tj.writers("tj")];
    let write = || {
        for one in &writers {
            one.wait_for_more(500).unwrap();
        }
    };
    write();
    let line = hub.line();
    hub.invite(&tj, &line, "--merge");
    wait_for_state(&hub, "Active");
    write();

    let report = hub.local.wait_until_ready().unwrap();
    let (relay, copies) = (report.primary("hub").unwrap(), tj.copies());
    let begun = Instant::now();
    hub.local.signal(&relay.name, Signal::KILL).unwrap();
    wait_until_restored(&hub.local, "hub", relay.epoch);
    wait_for_state(&hub, "Active");
    story.says(format_args!(
        "active {:.1?} after the failure of the hub",
        begun.elapsed()
    ));
    write();
    nothing_is_lost(&story, &[&hub, &tj], writers);
    assert_eq!(tj.copies(), copies);

    line.cut();
    wait_for_state(&hub, "Isolated");
    let backlog = Load::new("backlog", 0..10_000);
    backlog.write(tj.rw, 1).unwrap();
    hub.edit(|text| text.replace(EXTERNAL, ""));
    hub.restart_runtime();
    wait_for_state(&hub, "Leaving");
    // The backlog takes longer than the delay of any removal.
    line.throttle(60_000);
    line.heal();
    let begun = Instant::now();
    hub.wait_until_alone();
    story.says(format_args!("removed after {:.1?}", begun.elapsed()));
    // The hub has the backlog, but may still be passing it on.
    wait_until_equal(&hub.local.instances().unwrap(), HEAL_TIMEOUT).unwrap();
    backlog.check(hub.rw, &[]).unwrap();
}
