//! Shutdowns, crashes and restarts of `tandem local` itself.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::local::{send, wait_for_exit};
use tandem_e2e::story::{Local, Story, Writers};

use super::support::{
    HEAL_TIMEOUT, assert_same_masters, nothing_is_lost, pair, status_json, tandem, writer,
};

fn pids(local: &Local) -> Vec<u32> {
    let mut pids = local.server_processes();
    pids.sort_unstable();
    pids
}

#[test]
fn a_killed_runtime_finds_its_instances_again() {
    let story = Story::begin();
    let mut local = pair();
    let before = local.report().unwrap();
    let masters = ["a", "b"].map(|slot| before.master(slot).unwrap().instance().unwrap());
    let writers = Writers::start("f", &masters, 1, Pace::default());
    let running = pids(&local);
    assert_eq!(running.len(), 4);

    local.kill_runtime();
    writers.wait_for_more(500).unwrap();
    assert!(!local.report().unwrap().running);
    local.start_runtime(false).unwrap();
    let after = local.wait_until_ready().unwrap();
    writers.wait_for_more(500).unwrap();
    let ledger = writers.finish().unwrap();

    assert_eq!(ledger.unanswered(), 0, "the data path noticed nothing");
    assert_eq!(pids(&local), running, "the same four processes");
    assert_eq!(
        local
            .output()
            .matches("was still running and is managed again")
            .count(),
        4
    );
    assert_same_masters(&before, &after);
    nothing_is_lost(&story, &local, &ledger);
}

#[test]
fn instances_that_failed_while_the_runtime_was_down_are_replaced() {
    let story = Story::begin();
    let mut local = pair();
    let writers = Writers::start("d", &[local.service("rw").unwrap()], 1, Pace::default());
    writers.wait_for_more(300).unwrap();
    let ledger = writers.finish().unwrap();
    let before = local.report().unwrap();
    let (killed, hung) = (before.master("a").unwrap(), before.master("b").unwrap());
    local.kill_runtime();
    send(killed.pid.unwrap(), Signal::KILL).unwrap();
    send(hung.pid.unwrap(), Signal::STOP).unwrap();
    wait_for_exit(killed.pid.unwrap()).unwrap();
    local.start_runtime(false).unwrap();
    let after = local.wait_until_ready().unwrap();
    for old in [killed, hung] {
        assert_ne!(after.member(&old.name).unwrap().pid, old.pid);
        assert!(after.master(&old.slot).unwrap().epoch > old.epoch);
    }
    assert_eq!(pids(&local).len(), 4, "one process a directory");
    nothing_is_lost(&story, &local, &ledger);
}

#[test]
fn a_second_runtime_on_a_directory_exits_with_the_reason() {
    let _story = Story::begin();
    let local = pair();
    let pid = local.report().unwrap().runtime_pid.unwrap();
    let running = pids(&local);
    let manifest = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../e2e/examples/double-master.yaml"
    );
    let output = tandem(&["local", manifest, "--reset", "--dir"], &local.data());
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert!(
        error.contains("is in use by another `tandem local`"),
        "{error}"
    );
    assert!(
        error.contains(&pid.to_string()) && error.contains("--dir"),
        "{error}"
    );
    assert_eq!(pids(&local), running, "nothing was touched");
    local.wait_until_ready().unwrap();
}

#[test]
fn signals_end_everything_and_the_next_start_continues() {
    let story = Story::begin();
    let mut local = pair();
    let writers = Writers::start("s", &[local.service("rw").unwrap()], 2, Pace::default());
    writers.wait_for_more(500).unwrap();
    let ledger = writers.finish().unwrap();
    // The roles now differ from the initial ones. The restart must keep them.
    let moved = writer(&local);
    send(moved.pid.unwrap(), Signal::KILL).unwrap();
    super::support::wait_until_restored(&local, &moved.slot, moved.epoch);

    for signal in [Signal::INT, Signal::TERM] {
        let before = local.report().unwrap();
        let sessions = own_sessions(&local);
        assert_eq!(
            sessions.len(),
            5,
            "the runtime and each instance: {sessions:?}"
        );
        let status = local.stop_by(signal).unwrap();
        assert!(status.success(), "{signal:?}: {status}");
        assert_eq!(
            pids(&local),
            Vec::<u32>::new(),
            "{signal:?} left processes behind"
        );
        let stopped = status_json(&local);
        assert_eq!(stopped["running"], false);
        assert!(
            local
                .output()
                .contains("the data is kept for the next start")
        );

        local.start_runtime(false).unwrap();
        let after = local.wait_until_ready().unwrap();
        for slot in ["a", "b"] {
            let (old, new) = (before.master(slot).unwrap(), after.master(slot).unwrap());
            assert_eq!(old.name, new.name, "roles are kept");
            assert!(new.epoch >= old.epoch, "epochs never fall: {old:?} {new:?}");
        }
        for member in &after.members {
            let log = local
                .data()
                .join("instances")
                .join(&member.name)
                .join("server.log");
            assert!(
                std::fs::metadata(&log).is_ok_and(|file| file.len() > 0),
                "{}",
                log.display()
            );
        }
    }
    nothing_is_lost(&story, &local, &ledger);
}

#[test]
fn a_hung_instance_does_not_delay_the_shutdown() {
    let _story = Story::begin();
    let mut local = pair();
    let hung = writer(&local);
    send(hung.pid.unwrap(), Signal::STOP).unwrap();
    local.stop_by(Signal::INT).unwrap();
    wait_for(
        "the end of all instances",
        HEAL_TIMEOUT.min(Duration::from_secs(5)),
        || Ok(pids(&local).is_empty().then_some(())),
    )
    .unwrap();
}

#[test]
fn a_signal_during_the_start_leaves_no_server() {
    let _story = Story::begin();
    let mut local = pair();
    local.stop().unwrap();
    for round in 0..10 {
        std::fs::remove_dir_all(local.data()).unwrap();
        local.start_runtime(false).unwrap();
        let moment = local.data().join(["lock", "instances"][round % 2]);
        let begun = Instant::now();
        while !moment.exists() {
            assert!(begun.elapsed() < HEAL_TIMEOUT, "{}", local.output());
            std::thread::yield_now();
        }
        let status = local.stop_by(Signal::TERM).unwrap();
        assert!(status.success(), "{status}");
        assert_eq!(local.server_processes(), [0; 0]);
    }
}

/// Sessions of the runtime and its instances, as the kernel numbers them: 0 stands for a session that
/// was begun outside the process id namespace of this test.
fn own_sessions(local: &Local) -> std::collections::BTreeSet<u32> {
    let runtime = local.report().unwrap().runtime_pid.unwrap();
    let mut all = pids(local);
    all.push(runtime);
    all.into_iter().map(session).collect()
}

/// Field 6 of `/proc/PID/stat`; the name before it may contain anything, so it is cut off at its end.
fn session(pid: u32) -> u32 {
    let line = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let (_, after_name) = line.rsplit_once(')').unwrap();
    after_name
        .split_whitespace()
        .nth(3)
        .unwrap()
        .parse()
        .unwrap()
}
