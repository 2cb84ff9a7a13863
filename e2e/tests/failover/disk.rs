//! Disks that hang, fail or are slow. strace injects the fault into the fsync calls of one process.

use std::process::Command;

use tandem_e2e::client::wait_for;
use tandem_e2e::process::ServerProcess;
use tandem_e2e::story::local::Member;
use tandem_e2e::story::{Local, Story};

use super::support::{
    HEAL_TIMEOUT, TIMEOUT_FACTOR, light_load, new_master, nothing_is_lost, pair,
    wait_until_restored, writer,
};

/// Injects a fault until the result is dropped. Returns `None` if strace is missing or not permitted.
fn inject(story: &Story, local: &Local, member: &Member, fault: &str) -> Option<ServerProcess> {
    let (mut command, log) = (
        Command::new("strace"),
        local.data().with_extension("strace"),
    );
    command.args([
        "-f",
        "-p",
        &member.pid.unwrap().to_string(),
        "--trace=fsync,fdatasync",
    ]);
    command.arg(format!("--inject=fsync,fdatasync:{fault}"));
    let attached = ServerProcess::spawn(&mut command, &log)
        .ok()
        .and_then(|mut tracer| {
            let is_attached = wait_for("strace", HEAL_TIMEOUT, || {
                let has_ended = tracer.ended().is_some();
                let is_attached = std::fs::read_to_string(&log)?.contains("attached");
                Ok((is_attached || has_ended).then_some(is_attached))
            });
            is_attached.unwrap().then_some(tracer)
        });
    if attached.is_none() {
        story.says("SKIPPED: strace is missing or may not attach");
    }
    attached
}

fn causes_a_failover(story: &Story, fault: &str, cause: &str) {
    let local = pair();
    let (writers, old) = (light_load(&local, &["a", "b"]), writer(&local));
    let Some(tracer) = inject(story, &local, &old, fault) else {
        return;
    };
    new_master(&local, &old);
    drop(tracer);
    let report = wait_until_restored(&local, &old.slot, old.epoch)
        .last_failover_report
        .unwrap();
    assert!(report["cause"].to_string().contains(cause), "{report}");
    nothing_is_lost(story, &local, &writers.finish().unwrap());
}

#[test]
fn a_master_whose_disk_hangs_is_replaced() {
    causes_a_failover(&Story::begin("hung disk"), "delay_enter=600s", "hung");
}

#[test]
fn a_master_whose_disk_becomes_read_only_is_replaced() {
    causes_a_failover(&Story::begin("read-only disk"), "error=EROFS", "poisoned");
}

#[test]
fn a_slow_disk_of_the_hub_costs_no_write_and_no_failover() {
    let story = Story::begin("slow disk of the hub");
    let local = Local::start("hub-cluster.yaml", TIMEOUT_FACTOR).unwrap();
    let (writers, report) = (light_load(&local, &["bj", "tj"]), local.report().unwrap());
    let hub = report.primary("hub").unwrap();
    let Some(_tracer) = inject(&story, &local, hub, "delay_enter=500ms") else {
        return;
    };
    writers.wait_for_more(4000).unwrap();
    let ledger = writers.finish().unwrap();
    nothing_is_lost(&story, &local, &ledger);
    assert_eq!(ledger.unanswered(), 0);
    assert_eq!(
        local.report().unwrap().primary("hub").unwrap().epoch,
        hub.epoch
    );
}
