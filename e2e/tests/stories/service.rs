//! A server under a service manager, and `tandem local` after a power cut.

use std::collections::BTreeMap;

use anyhow::Result;
use rustix::process::Signal;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use tandem_e2e::story::local::send;
use tandem_e2e::story::{Local, Server, Story};

/// The number of `cachestat` on all architectures.
const SYS_CACHESTAT: i64 = 451;

/// Makes these calls end the processes that this thread starts, as `SystemCallFilter=` does.
fn forbid(calls: &[i64]) -> Result<()> {
    let rules: BTreeMap<_, _> = calls.iter().map(|it| (*it, Vec::new())).collect();
    let architecture = std::env::consts::ARCH.try_into()?;
    let filter = SeccompFilter::new(
        rules,
        SeccompAction::Allow,
        SeccompAction::KillProcess,
        architecture,
    )?;
    Ok(seccompiler::apply_filter(&BpfProgram::try_from(filter)?)?)
}

fn serve_from_disk() -> Result<()> {
    let mut server = Server::start(&[("direct-reads", "yes")])?;
    let value = "x".repeat(1_000);
    let fill = "for n = 1, 2000 do redis.call('SET', n, ARGV[1]) end";
    server.instance().ask::<()>(&["EVAL", fill, "0", &value])?;
    server.instance().ask::<()>(&["SAVE"])?;
    server.restart()?;
    for key in ["1", "700", "1400", "2000"] {
        assert_eq!(server.instance().ask::<String>(&["GET", key])?, value);
    }
    let output = server.output();
    assert!(
        output.contains("setpriority") && output.contains("mincore"),
        "{output}"
    );
    assert!(!output.contains("io_setup"), "{output}");
    server.stop()
}

#[test]
fn a_server_does_without_the_calls_that_the_unit_of_redis_forbids() -> Result<()> {
    let _story = Story::begin();
    let filtered = std::thread::spawn(|| {
        forbid(&[
            libc::SYS_setpriority,
            libc::SYS_mincore,
            SYS_CACHESTAT,
            libc::SYS_fchown,
        ])?;
        serve_from_disk()
    });
    filtered.join().unwrap()
}

#[test]
fn a_server_outlives_sighup() -> Result<()> {
    let _story = Story::begin();
    let mut server = Server::start(&[])?;
    send(server.id(), Signal::HUP)?;
    server.instance().ask::<()>(&["SET", "key", "1"])?;
    server.stop()
}

#[test]
fn tandem_local_starts_with_a_status_that_a_power_cut_has_emptied() -> Result<()> {
    let _story = Story::begin();
    let mut local = Local::start("single-master.yaml", 3)?;
    local.wait_until_ready()?;
    local.service("rw")?.ask::<()>(&["SET", "key", "1"])?;
    local.stop()?;
    std::fs::write(local.data().join("status.json"), "")?;
    local.report()?;
    local.start_runtime(false)?;
    local.wait_until_ready()?;
    assert_eq!(local.service("rw")?.ask::<String>(&["GET", "key"])?, "1");
    Ok(())
}
