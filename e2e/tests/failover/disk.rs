//! Disks that hang, fail or are slow. strace injects the fault into the fsync calls of one process.

use tandem_e2e::process::ServerProcess;
use tandem_e2e::story::local::Member;
use tandem_e2e::story::{Local, Story};

use super::support::{
    TIMEOUT_FACTOR, light_load, new_master, nothing_is_lost, pair, wait_until_restored, writer,
};

/// Injects a fault until the result is dropped.
fn inject(local: &Local, member: &Member, fault: &str) -> ServerProcess {
    let options = [
        "--trace=fsync,fdatasync",
        &format!("--inject=fsync,fdatasync:{fault}"),
    ];
    let log = local.data().with_extension("strace");
    ServerProcess::trace(member.pid.unwrap(), &options, &log).unwrap()
}

fn causes_a_failover(story: &Story, fault: &str, cause: &str) {
    let local = pair();
    let (writers, old) = (light_load(&local, &["a", "b"]), writer(&local));
    let tracer = inject(&local, &old, fault);
    new_master(&local, &old);
    drop(tracer);
    let report = wait_until_restored(&local, &old.slot, old.epoch)
        .last_failover_report
        .unwrap();
    assert!(report["cause"].to_string().contains(cause), "{report}");
    nothing_is_lost(story, &local, &writers.finish().unwrap());
}

#[test]
#[ignore = "needs strace"]
fn a_primary_whose_disk_hangs_is_replaced() {
    causes_a_failover(&Story::begin(), "delay_enter=600s", "hung");
}

#[test]
#[ignore = "needs strace"]
fn a_primary_whose_disk_becomes_read_only_is_replaced() {
    causes_a_failover(&Story::begin(), "error=EROFS", "poisoned");
}

#[test]
#[ignore = "needs strace"]
fn a_slow_disk_of_the_hub_costs_no_write_and_no_failover() {
    let story = Story::begin();
    let local = Local::start("hub-cluster.yaml", TIMEOUT_FACTOR).unwrap();
    let writers = light_load(&local, &["bj", "tj"]);
    let report = local.wait_until_ready().unwrap();
    let hub = report.primary("hub").unwrap();
    let _tracer = inject(&local, hub, "delay_enter=500ms");
    writers.wait_for_more(4000).unwrap();
    let ledger = writers.finish().unwrap();
    nothing_is_lost(&story, &local, &ledger);
    assert_eq!(ledger.unanswered(), 0, "{:?}", ledger.failures());
    assert_eq!(
        local
            .wait_until_ready()
            .unwrap()
            .primary("hub")
            .unwrap()
            .epoch,
        hub.epoch
    );
}
