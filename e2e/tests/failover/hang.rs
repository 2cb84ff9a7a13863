//! A primary that hangs and later resumes. It finds that it was replaced, and runs none of the buffered writes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rustix::process::Signal;
use tandem_e2e::client::{Client, wait_for};
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::local::{Member, send};
use tandem_e2e::story::{Instance, Local, Story, Writers};
use tandem_proto::status::Role;
use tandem_proto::value::Value;
use tandem_proto::{Epoch, ServerId};

use super::support::{
    TIMEOUT_FACTOR, assert_rw_is_at, new_master, nothing_is_lost, pair, peer_of, target,
    wait_for_report, wait_until_restored, write_manifest, writer,
};

/// Number of writes that are in flight while the process is suspended.
const LATE_WRITES: usize = 200;

#[test]
#[ignore = "long"]
fn a_primary_that_hung_loses_its_role_and_runs_no_buffered_write() {
    let story = Story::begin();
    let local = pair();
    let endpoints = ["rw", "a", "b"].map(|suffix| local.service(suffix).unwrap());
    let writers = Writers::start("h", &endpoints, 1, Pace::default());
    writers.wait_for_more(500).unwrap();
    let old = writer(&local);
    let peer = peer_of(&local, &old);
    let endpoint = old.instance().unwrap();
    let mut late = Client::connect(endpoint.address()).unwrap();
    late.ask(["PING"]).unwrap();

    local.signal(&old.name, Signal::STOP).unwrap();
    // The kernel buffers the writes, and the process reads them as soon as it resumes.
    for number in 0..LATE_WRITES {
        late.queue([
            "SET",
            &format!("late:{number}"),
            "written by the woken master",
        ]);
    }
    late.flush().unwrap();
    let new = new_master(&local, &old);
    assert_rw_is_at(&local, [&peer, &new.name]);
    assert_eq!(target(&local, &old.slot).as_ref(), Some(&new.name));
    several_have_lost_it(&local, &old);
    writers.wait_for_more(500).unwrap();
    // Use the process id from before, because the suspended instance reports nothing.
    send(old.pid.unwrap(), Signal::CONT).unwrap();

    match late.read() {
        Ok(Value::Error(_)) | Err(_) => {}
        Ok(reply) => panic!("the woken master has run a late write: {reply:?}"),
    }
    wait_until_fenced(endpoint, new.epoch);
    endpoint
        .refuses(&["SET", "later", "1"], "read only replica")
        .unwrap();
    let report = wait_until_restored(&local, &old.slot, old.epoch);
    assert_eq!(
        report.master(&old.slot).unwrap().name,
        new.name,
        "the slot was not taken back"
    );
    assert_eq!(
        report.member(&old.name).unwrap().pid,
        old.pid,
        "the same process keeps running"
    );
    writers.wait_for_more(500).unwrap();
    let ledger = writers.finish().unwrap();
    nothing_is_lost(&story, &local, &ledger);
    let server_id = endpoint.status().unwrap().server_id;
    for instance in local.instances().unwrap() {
        let late: Vec<String> = instance.ask(&["KEYS", "late:*"]).unwrap();
        assert_eq!(late, [""; 0], "on port {}", instance.port);
        one_owner_each(instance, server_id, old.epoch, new.epoch);
    }
}

#[test]
#[ignore = "long"]
fn a_primary_that_stays_hung_is_killed_and_returns_as_a_replica() {
    let story = Story::begin();
    let directory = ScratchDirectory::new(None).unwrap();
    let spec = "replicasPerMaster: 1, \
                failover: {probeIntervalMs: 100, hangTimeoutMs: 500, linkTimeoutMs: 500, restartHungMs: 2500}";
    let manifest = write_manifest(&directory, "DoubleMaster", spec);
    let local = Local::start_file(&manifest, TIMEOUT_FACTOR).unwrap();
    let writers = Writers::start("g", &[local.service("rw").unwrap()], 2, Pace::default());
    writers.wait_for_more(500).unwrap();
    let old = writer(&local);
    local.signal(&old.name, Signal::STOP).unwrap();
    let report = wait_until_restored(&local, &old.slot, old.epoch);
    writers.wait_for_more(500).unwrap();
    let ledger = writers.finish().unwrap();
    let back = report.member(&old.name).unwrap();
    assert_eq!(back.role, "replica");
    assert_ne!(back.pid, old.pid, "the hung process was replaced");
    nothing_is_lost(&story, &local, &ledger);
}

#[test]
fn a_hung_instance_is_not_reported_as_starting() {
    let _story = Story::begin();
    let local = Local::start("single-master.yaml", TIMEOUT_FACTOR).unwrap();
    let replica = local.report().unwrap().replica().unwrap().clone();
    local.signal(&replica.name, Signal::STOP).unwrap();
    let report = wait_for_report(&local, "a hung replica", |report| {
        let member = report.member(&replica.name);
        member.is_ok_and(|it| it.role == "hung")
    });
    send(replica.pid.unwrap(), Signal::CONT).unwrap();
    assert!(!report.is("Progressing"), "{:?}", report.conditions);
}

/// Checks that the report names two witnesses of the failure: the operator, and a replica or peer.
fn several_have_lost_it(local: &Local, old: &Member) {
    let report = local.report().unwrap().last_failover_report.unwrap();
    assert_eq!(report["old"], old.name.as_str());
    assert!(report["cause"]["hung"]["silent_ms"].is_u64(), "{report}");
    let witnesses = report["witnesses"].as_array().unwrap();
    let lost = |witness: &&serde_json::Value| witness["testimony"].get("dead").is_some();
    let observers: Vec<_> = witnesses
        .iter()
        .filter(lost)
        .map(|w| &w["observer"])
        .collect();
    assert_eq!(observers[0], "operator", "{witnesses:?}");
    assert!(
        observers.len() >= 2 && witnesses.len() == 3,
        "{witnesses:?}"
    );
}

fn wait_until_fenced(endpoint: Instance, epoch: u64) {
    wait_for(
        "the woken master as a replica",
        Duration::from_secs(30),
        || {
            let status = endpoint.status()?;
            Ok((status.role == Role::Replica && status.epoch == Epoch(epoch)).then_some(()))
        },
    )
    .unwrap();
}

/// Checks that each epoch of the group has one writer, judging by the origins of an instance's records.
fn one_owner_each(instance: Instance, server_id: ServerId, old_epoch: u64, new_epoch: u64) {
    let mut owners: BTreeMap<Epoch, BTreeSet<String>> = BTreeMap::new();
    for row in &instance.status().unwrap().databases[0].version_vector {
        if row.server_id == server_id {
            owners
                .entry(row.epoch)
                .or_default()
                .insert(row.incarnation.clone());
        }
    }
    for (epoch, incarnations) in &owners {
        assert_eq!(
            incarnations.len(),
            1,
            "epoch {epoch} on port {}",
            instance.port
        );
    }
    assert_ne!(owners[&Epoch(old_epoch)], owners[&Epoch(new_epoch)]);
}
