//! Measures the outage that clients see. The result is printed, not asserted.

use std::time::Duration;

use rustix::process::Signal;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::local::{Member, send};
use tandem_e2e::story::{Ledger, Local, Story, Writers, full_size};

use super::support::{
    measuring_timeout_factor, new_master, nothing_is_lost, wait_until_restored, writer,
};

/// The pause is short compared with 20 ms, the shortest gap that a ledger records.
const PACE: Pace = Pace {
    pause: Duration::from_millis(1),
    timeout: Duration::from_secs(5),
};

#[test]
#[ignore = "slow"]
fn rw_comes_back_after_kills() {
    let rounds = if full_size() { 20 } else { 5 };
    measure("double-master.yaml", &["rw"], rounds, kill);
}

#[test]
#[ignore = "slow"]
fn rw_comes_back_after_hangs() {
    let rounds = if full_size() { 10 } else { 3 };
    measure("double-master.yaml", &["rw"], rounds, |local, old| {
        send(old.pid.unwrap(), Signal::STOP).unwrap();
        new_master(local, old);
        send(old.pid.unwrap(), Signal::CONT).unwrap();
    });
}

#[test]
#[ignore = "slow"]
fn a_single_master_comes_back_after_kills() {
    let rounds = if full_size() { 20 } else { 3 };
    measure("single-master.yaml", &["rw", "sentinel"], rounds, kill);
}

fn kill(_: &Local, old: &Member) {
    send(old.pid.unwrap(), Signal::KILL).unwrap();
}

/// Measures the clients of the Services with these suffixes.
fn measure(example: &str, services: &[&str], rounds: usize, hurt: impl Fn(&Local, &Member)) {
    let story = Story::alone();
    let local = Local::start(example, measuring_timeout_factor()).unwrap();
    let mut all = Ledger::default();
    let mut outages = vec![Vec::new(); services.len()];
    for round in 0..rounds {
        for (ledger, outages) in one_round(&local, services, round, &hurt)
            .into_iter()
            .zip(&mut outages)
        {
            outages.push(ledger.longest_gap().as_millis());
            all.merge(ledger);
        }
    }
    for (service, mut outages) in services.iter().zip(outages) {
        outages.sort_unstable();
        story.says(format_args!(
            "{rounds} rounds, timeout factor {}: -{service} away for {} ms p50, {} ms p99, longest {} ms; \
             each {outages:?}",
            measuring_timeout_factor(),
            outages[rounds / 2],
            outages[(rounds * 99).div_ceil(100) - 1],
            outages[rounds - 1],
        ));
    }
    nothing_is_lost(&story, &local, &all);
}

/// Injects one fault into the master that serves `-rw`, and returns the ledger of each Service.
fn one_round(
    local: &Local,
    services: &[&str],
    round: usize,
    hurt: impl Fn(&Local, &Member),
) -> Vec<Ledger> {
    let old = writer(local);
    let start = |suffix: &&str| {
        let service = local.service(suffix).unwrap();
        let master = if *suffix == "sentinel" {
            service.named_master()
        } else {
            service
        };
        Writers::start(&format!("{suffix}{round}-"), &[master], 2, PACE)
    };
    let writers: Vec<Writers> = services.iter().map(start).collect();
    let wait_for_more = || writers.iter().try_for_each(|it| it.wait_for_more(300));
    wait_for_more().unwrap();
    hurt(local, &old);
    wait_for_more().unwrap();
    wait_until_restored(local, &old.slot, old.epoch);
    writers.into_iter().map(|it| it.finish().unwrap()).collect()
}
