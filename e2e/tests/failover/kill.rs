//! A primary dies. Its replica is promoted, `-rw` moves, and its unreplicated writes are recovered from its disk.

use std::time::Duration;

use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::local::Member;
use tandem_e2e::story::{Local, Story, Writers};
use tandem_support::tier::assert_within;

use super::support::{
    HEAL_TIMEOUT, assert_rw_is_at, assert_same_masters, nothing_is_lost, pair, peer_of, signal_all,
    target, wait_for_later_epoch, wait_for_restart, wait_until_restored, writer,
};

/// Calls `end` on the master that serves `-rw` while clients write to all Services, and checks the recovery.
fn survive(story: &Story, end: impl Fn(&Local, &Member)) {
    let local = pair();
    let endpoints = ["rw", "a", "b"].map(|suffix| local.service(suffix).unwrap());
    let writers = Writers::start("k", &endpoints, 1, Pace::default());
    writers.wait_for_more(500).unwrap();
    let old = writer(&local);
    replicas_hold_data(&local);
    writers.wait_for_more(500).unwrap();
    let peer = peer_of(&local, &old);

    end(&local, &old);
    let report = wait_until_restored(&local, &old.slot, old.epoch);
    writers.wait_for_more(500).unwrap();
    let ledger = writers.finish().unwrap();

    let new = report.master(&old.slot).unwrap();
    assert_rw_is_at(&local, [&peer, &new.name]);
    assert_ne!(new.name, old.name, "{:?}", report.last_failover_report);
    assert_eq!(new.epoch, old.epoch + 1, "one claim, one epoch");
    assert_eq!(target(&local, &old.slot).as_ref(), Some(&new.name));
    let back = report.member(&old.name).unwrap();
    assert_eq!((back.role.as_str(), back.epoch), ("replica", new.epoch));
    assert_ne!(back.pid, old.pid, "it was started again");
    assert_eq!(back.links[0].source, new.name);
    nothing_is_lost(story, &local, &ledger);
    let last = report.last_failover_report.unwrap();
    story.says(format_args!(
        "-rw was back after {} ms, by the report",
        last["rwSwitchMs"]
    ));
}

/// Waits until the replicas have data. An empty replica would wait for the old primary's disk, and not be promoted.
fn replicas_hold_data(local: &Local) {
    wait_for("keys on every replica", HEAL_TIMEOUT, || {
        let counts: Vec<u64> = local
            .instances()?
            .iter()
            .map(|instance| instance.keys())
            .collect::<anyhow::Result<_>>()?;
        Ok(counts.iter().all(|count| *count > 0).then_some(()))
    })
    .unwrap();
}

#[test]
fn a_killed_primary_is_replaced_and_loses_nothing() {
    let story = Story::begin();
    survive(&story, |local, old| {
        local.signal(&old.name, Signal::KILL).unwrap();
    });
}

#[test]
#[ignore = "long"]
fn a_primary_that_exits_is_replaced_and_loses_nothing() {
    let story = Story::begin();
    survive(&story, |_, old| {
        // The server closes the connection without a reply.
        old.instance().unwrap().ask::<String>(&["SHUTDOWN"]).ok();
    });
}

#[test]
#[ignore = "long"]
fn both_masters_killed_at_once_are_replaced() {
    let story = Story::begin();
    let local = pair();
    let writers = Writers::start("m", &[local.service("rw").unwrap()], 2, Pace::default());
    writers.wait_for_more(500).unwrap();
    let before = local.report().unwrap();
    let masters = ["a", "b"].map(|slot| before.master(slot).unwrap());
    signal_all(&masters, Signal::KILL);
    for master in masters {
        wait_for_later_epoch(&local, master);
    }
    writers.wait_for_more(500).unwrap();
    let ledger = writers.finish().unwrap();
    nothing_is_lost(&story, &local, &ledger);
}

#[test]
#[ignore = "long"]
fn everything_killed_at_once_comes_back() {
    let story = Story::begin();
    let local = pair();
    let writers = Writers::start("e", &[local.service("rw").unwrap()], 2, Pace::default());
    writers.wait_for_more(500).unwrap();
    let before = local.report().unwrap();
    for member in &before.members {
        tandem_e2e::story::local::send(member.pid.unwrap(), Signal::KILL).unwrap();
    }
    writers.wait_for_more(500).unwrap();
    let ledger = writers.finish().unwrap();
    let after = local.wait_until_ready().unwrap();
    for slot in ["a", "b"] {
        let (old, new) = (before.master(slot).unwrap(), after.master(slot).unwrap());
        assert!(
            new.epoch > old.epoch,
            "slot {slot}: {} after {}",
            new.epoch,
            old.epoch
        );
    }
    nothing_is_lost(&story, &local, &ledger);
}

#[test]
#[ignore = "long"]
fn a_killed_replica_comes_back_without_a_failover() {
    let story = Story::begin();
    let local = pair();
    let writers = Writers::start("r", &[local.service("rw").unwrap()], 2, Pace::default());
    writers.wait_for_more(200).unwrap();
    let before = local.report().unwrap();
    let replica = before.replica().unwrap();
    local.signal(&replica.name, Signal::KILL).unwrap();
    wait_for_restart(&local, replica);
    writers.wait_for_more(200).unwrap();
    let ledger = writers.finish().unwrap();
    let after = local.wait_until_ready().unwrap();
    assert_same_masters(&before, &after);
    assert!(after.last_failover_report.is_none());
    assert_within(ledger.longest_gap(), Duration::from_secs(5), "a write");
    nothing_is_lost(&story, &local, &ledger);
}
