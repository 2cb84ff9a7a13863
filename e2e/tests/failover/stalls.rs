//! Masters that stall again and again, as on a machine that is short of CPU.

use std::time::Duration;

use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::local::send;
use tandem_e2e::story::{Instance, Local, Story};

use super::support::{status_json, wait_until_restored, writer};

/// Length of a stall, well above the hang timeout.
const STALL: Duration = Duration::from_secs(2);

/// Waits until the operator has seen the end of a stall. Otherwise the next one would prolong it.
fn wait_for_probes(instance: Instance) {
    let probes = || -> anyhow::Result<u64> {
        let calls = &instance.info("commandstats")?["cmdstat_tandem"];
        Ok(calls.split(['=', ',']).nth(1).unwrap().parse()?)
    };
    let wanted = probes().unwrap() + 5;
    let look = || Ok((probes()? >= wanted).then_some(()));
    wait_for("more probes", Duration::from_mins(1), look).unwrap();
}

#[test]
#[ignore = "slow"]
fn repeated_stalls_cause_at_most_one_failover_and_a_kill_still_causes_one() {
    let _story = Story::alone();
    let local = Local::start("double-master.yaml", 2).unwrap();
    let first = writer(&local);
    let master = || {
        let report = local.wait_until_ready().unwrap();
        report.master(&first.slot).unwrap().clone()
    };
    for _ in 0..4 {
        let stalled = master();
        let pid = stalled.pid.unwrap();
        send(pid, Signal::STOP).unwrap();
        std::thread::sleep(STALL);
        send(pid, Signal::CONT).unwrap();
        wait_for_probes(stalled.instance().unwrap());
    }
    let last = master();
    assert!(last.epoch <= first.epoch + 1, "{}", local.output());

    send(last.pid.unwrap(), Signal::KILL).unwrap();
    wait_until_restored(&local, &last.slot, last.epoch);
    assert_eq!(status_json(&local)["lastFailure"]["from"], last.name);
}
