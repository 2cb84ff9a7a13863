//! `FAILOVER` to a voter whose promotion is slow.

use crate::elections::{assert_continues, await_group, prepare};
use crate::failover::{phase, wait_for_end};
use crate::gate::Gate;
use crate::support::{Site, until, until_within};
use std::time::Duration;

/// Starts three voters, and a failover from the first to the second. That has won its ballots, but cannot store its role.
fn begin_stuck_failover(gate: &Gate) -> [Site; 3] {
    let mut sites = prepare::<3>();
    sites[0].begin();
    sites[1].begin_on(gate.machine());
    sites[2].begin();
    assert_eq!(await_group(&sites), 0);
    let mut client = sites[0].client();
    client.ok(&["SET", "key", "1"]);
    gate.hold_syncs("/instance");
    client.ok(&["FAILOVER", "TO", "127.0.0.1", &sites[1].port_text()]);
    until("the candidate stores its role", || {
        gate.is_reached() && !sites[0].status().writable
    });
    sites
}

#[test]
fn a_promotion_that_has_begun_cannot_be_aborted() {
    let gate = Gate::default();
    let sites = begin_stuck_failover(&gate);
    let reply = sites[0].tool().line("FAILOVER ABORT");
    gate.open(None);
    assert!(reply.contains("can no longer be aborted"), "{reply}");
    assert_eq!(await_group(&sites), 1);
    wait_for_end(&sites[0]);
}

#[test]
#[ignore = "long"]
fn a_failover_is_in_progress_for_as_long_as_its_promotion() {
    let gate = Gate::default();
    let sites = begin_stuck_failover(&gate);
    // Longer than the primary waits for a promotion to begin.
    std::thread::sleep(Duration::from_secs(7));
    let late_phase = phase(&sites[0]);
    gate.open(None);
    assert_eq!(late_phase, "failover-in-progress");
    assert_eq!(await_group(&sites), 1);
    wait_for_end(&sites[0]);
    assert_continues(&sites[1]);
}

#[test]
fn a_failover_ends_when_its_candidate_is_overtaken() {
    let gate = Gate::default();
    let sites = begin_stuck_failover(&gate);
    let third = sites[2].status();
    let seal = format!(
        "TANDEM QUORUM SEAL 9 0 {} {}",
        third.instance_id, third.server_id
    );
    let ballot = sites[0].tool().line(&seal);
    assert!(ballot.starts_with('{'), "{ballot}");
    // The wait for the candidate's reply would last for 30 seconds.
    until_within(Duration::from_secs(10), "the failover has ended", || {
        phase(&sites[0]) == "no-failover"
    });
    gate.open(None);
}
