//! Shared parts of the failover stories: a pair with timeouts that suit this machine, and the final checks.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::local::{Member, Report, send};
use tandem_e2e::story::{Ledger, Local, Story, Writers, check_nothing_is_lost};

/// Timeout for a group to recover.
pub(crate) const HEAL_TIMEOUT: Duration = Duration::from_mins(1);

/// Factor for the detection intervals, so that a process on a busy machine is not considered hung.
pub(crate) const TIMEOUT_FACTOR: u64 = 3;

/// Set in CI, where machines are busy. Measurements then use the longer timeouts, too.
const CI_VARIABLE: &str = "TANDEM_CI";

/// Returns the timeout factor for measurements, which is 1 except in CI.
pub(crate) fn measuring_timeout_factor() -> u64 {
    match std::env::var_os(CI_VARIABLE) {
        Some(_) => TIMEOUT_FACTOR,
        None => 1,
    }
}

/// Starts a pair with one replica per primary, and waits until it is ready.
pub(crate) fn pair() -> Local {
    Local::start("double-master.yaml", TIMEOUT_FACTOR).unwrap()
}

/// Writes the manifest of a resource called `dm`, and returns its path. `spec` has the fields in YAML's flow style.
pub(crate) fn write_manifest(directory: &ScratchDirectory, kind: &str, spec: &str) -> PathBuf {
    let file = directory.path().join("dm.yaml");
    let head = "apiVersion: tandem.dev/v1alpha1\nmetadata: {name: dm}";
    std::fs::write(&file, format!("{head}\nkind: {kind}\nspec: {{{spec}}}\n")).unwrap();
    file
}

/// The member that `-rw` points at.
pub(crate) fn writer(local: &Local) -> Member {
    let name = target(local, "rw").expect("-rw has a target");
    local.report().unwrap().member(&name).unwrap().clone()
}

/// Returns the target of a Service, according to `tandem status`.
pub(crate) fn target(local: &Local, suffix: &str) -> Option<String> {
    let report = local.report().unwrap();
    report.service(suffix).unwrap().targets.first().cloned()
}

/// Everything that `tandem status -o json` says.
pub(crate) fn status_json(local: &Local) -> serde_json::Value {
    local.status().unwrap()
}

/// Runs the binary with a path as its last argument.
pub(crate) fn tandem(words: &[&str], path: &Path) -> std::process::Output {
    std::process::Command::new(tandem_e2e::story::binary::path().unwrap())
        .args(words)
        .arg(path)
        .output()
        .unwrap()
}

/// The other slot.
fn other(slot: &str) -> &'static str {
    if slot == "a" { "b" } else { "a" }
}

/// Name of the other slot's master.
pub(crate) fn peer_of(local: &Local, member: &Member) -> String {
    let report = local.report().unwrap();
    report.master(other(&member.slot)).unwrap().name.clone()
}

/// Checks that `-rw` has moved to the other master, or to the successor, which it waits for if that has more writes.
pub(crate) fn assert_rw_is_at(local: &Local, masters: [&String; 2]) {
    let is_moved = || Ok(target(local, "rw").filter(|name| masters.contains(&name)));
    wait_for("-rw at a working master", HEAL_TIMEOUT, is_moved).unwrap();
}

/// Checks that both slots have kept their masters and epochs.
#[track_caller]
pub(crate) fn assert_same_masters(before: &Report, after: &Report) {
    for slot in ["a", "b"] {
        let (old, new) = (before.master(slot).unwrap(), after.master(slot).unwrap());
        assert_eq!((&old.name, old.epoch), (&new.name, new.epoch));
    }
}

/// Waits until the report satisfies `is_so`, which `what` describes.
#[track_caller]
pub(crate) fn wait_for_report(
    local: &Local,
    what: &str,
    is_so: impl Fn(&Report) -> bool,
) -> Report {
    local.wait_until(what, HEAL_TIMEOUT, is_so).unwrap()
}

/// Waits until the slot of `old` has a master with a later epoch, which may be the same instance.
pub(crate) fn wait_for_later_epoch(local: &Local, old: &Member) -> Report {
    let what = format!("a master of slot {} beyond epoch {}", old.slot, old.epoch);
    let is_later = |new: &Member| new.epoch > old.epoch;
    wait_for_report(local, &what, |report| {
        report.master(&old.slot).is_ok_and(is_later)
    })
}

/// Waits until the failover of a slot to an epoch above `epoch` is restored and all is ready.
pub(crate) fn wait_until_restored(local: &Local, slot: &str, epoch: u64) -> Report {
    let what = format!("a restored failover of slot {slot} beyond epoch {epoch}");
    let restored = |report: &Report| {
        report.last_failover_report.as_ref().is_some_and(|last| {
            // Voters may elect a restarted primary again, in its own epoch.
            let has_resumed = last["oldEpoch"] == epoch && last["epoch"] == epoch;
            let is_later = last["epoch"].as_u64() > Some(epoch) || has_resumed;
            last["group"] == slot && is_later && last["closed"] == true
        })
    };
    wait_for_report(local, &what, restored);
    local.wait_until_ready().unwrap()
}

/// Waits until another instance is the slot's primary, according to both that instance and the Service.
pub(crate) fn new_master(local: &Local, old: &Member) -> Member {
    let what = format!("another master of slot {}", old.slot);
    let report = wait_for_report(local, &what, |report| {
        report
            .master(&old.slot)
            .is_ok_and(|new| new.name != old.name)
    });
    let new = report.master(&old.slot).unwrap().clone();
    assert_eq!(new.epoch, old.epoch + 1);
    wait_for("the slot's service on the new master", HEAL_TIMEOUT, || {
        Ok((target(local, &old.slot).as_ref() == Some(&new.name)).then_some(()))
    })
    .unwrap();
    new
}

/// Checks that all instances have the same data, including every acknowledged write.
pub(crate) fn nothing_is_lost(story: &Story, local: &Local, ledger: &Ledger) {
    let instances = local.wait_until_ready().unwrap().instances().unwrap();
    story.says(check_nothing_is_lost(ledger, &instances, HEAL_TIMEOUT).unwrap());
}

/// A light load on these Services.
pub(crate) fn light_load(local: &Local, suffixes: &[&str]) -> Writers {
    let services: Vec<_> = suffixes
        .iter()
        .map(|suffix| local.service(suffix).unwrap())
        .collect();
    let pace = Pace {
        pause: Duration::from_millis(2),
        ..Pace::default()
    };
    let writers = Writers::start("light", &services, 1, pace);
    writers.wait_for_more(200).unwrap();
    writers
}

/// Cuts an instance off from the others, or reconnects it.
pub(crate) fn set_cut(member: &Member, is_cut: bool) {
    let words = ["DEBUG", "CUT-LINKS", if is_cut { "600000" } else { "0" }];
    member.instance().unwrap().ask::<()>(&words).unwrap();
}

/// Sends a signal to the processes of these members.
pub(crate) fn signal_all(members: &[&Member], signal: Signal) {
    for member in members {
        send(member.pid.unwrap(), signal).unwrap();
    }
}

/// Kills an instance, and removes its data before it is restarted.
pub(crate) fn lose_disk(local: &Local, member: &Member) {
    let data = local
        .data()
        .join("instances")
        .join(&member.name)
        .join("data");
    let away = PathBuf::from(format!("{}-lost", data.display()));
    std::fs::rename(&data, &away).unwrap();
    send(member.pid.unwrap(), Signal::KILL).unwrap();
}

/// Waits until the member runs in another process and streams.
pub(crate) fn wait_for_restart(local: &Local, old: &Member) {
    let what = format!("{} in another process", old.name);
    wait_for_report(local, &what, |report| {
        report.member(&old.name).is_ok_and(|new| {
            new.pid.is_some_and(|pid| Some(pid) != old.pid)
                && new.links.iter().any(|link| link.state == "streaming")
        })
    });
}
