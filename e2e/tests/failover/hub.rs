//! Members that exchange their writes through a hub.

mod absence;
mod losses;
mod membership;

use std::path::PathBuf;
use std::time::Duration;

use tandem_e2e::client::wait_for;
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::local::{Member, Report};
use tandem_e2e::story::{Instance, Ledger, Local, Story, Writers};

use super::support::{HEAL_TIMEOUT, TIMEOUT_FACTOR, nothing_is_lost, wait_for_report};

const MEMBERS: [&str; 3] = ["bj", "tj", "sh"];

/// Keeps hung processes alive for as long as a story needs them.
const PATIENT: &str = "  failover: {probeIntervalMs: 100, hangTimeoutMs: 500, linkTimeoutMs: 500, restartHungMs: 120000}\n";

/// Starts three members and a hub of three instances, and waits until they are ready.
fn cluster() -> Local {
    Local::start("hub-cluster.yaml", TIMEOUT_FACTOR).unwrap()
}

/// Writes a manifest with these members and further lines of its specification.
fn manifest(directory: &ScratchDirectory, members: &[&str], more: &str) -> PathBuf {
    let path = directory.path().join(format!("{}.yaml", members.join("-")));
    let members: Vec<String> = members
        .iter()
        .map(|name| format!("{{name: {name}}}"))
        .collect();
    let text = format!(
        "apiVersion: tandem.dev/v1alpha1\nkind: HubCluster\nmetadata: {{name: shop}}\nspec:\n  members: [{}]\n{more}",
        members.join(", ")
    );
    std::fs::write(&path, text).unwrap();
    path
}

/// Writers to each member, through its Service.
fn writers(local: &Local, name: &str) -> Writers {
    let endpoints = MEMBERS.map(|member| local.service(member).unwrap());
    Writers::start(name, &endpoints, 1, Pace::default())
}

/// The instances of a group.
fn of_group<'r>(report: &'r Report, group: &str) -> Vec<&'r Member> {
    let members = report.members.iter();
    members.filter(|member| member.slot == group).collect()
}

/// Waits until a write at one member is visible at another, and returns the delay.
fn forwarding(from: Instance, to: Instance, key: &str) -> Duration {
    let begun = std::time::Instant::now();
    from.ask::<String>(&["SET", key, "1"]).unwrap();
    wait_for("a write at another member", HEAL_TIMEOUT, || {
        let found: Option<String> = to.ask(&["GET", key])?;
        Ok(found.map(drop))
    })
    .unwrap();
    begun.elapsed()
}

/// Waits until another process than `old` is the hub's primary. Voters may elect a restarted one in its own epoch.
fn wait_for_next_relay(local: &Local, old: &Member) -> Report {
    wait_for_report(local, "another term of the hub", |report| {
        let now = report.primary("hub");
        now.is_ok_and(|it| it.pid.is_some() && it.pid != old.pid)
    })
}

/// Checks that nothing is lost, and that no member needed a full resync.
fn nothing_is_lost_or_copied(story: &Story, local: &Local, ledger: &Ledger) {
    nothing_is_lost(story, local, ledger);
    let report = local.report().unwrap();
    for group in &report.groups {
        assert_eq!(group.full_resyncs, 0, "{group:?}");
    }
}
