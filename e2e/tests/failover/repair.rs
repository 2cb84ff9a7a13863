//! Automatic repair of instances that have lost their data or need purged log.

use anyhow::Result;
use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::local::{Member, send};
use tandem_e2e::story::{Local, Story, Writers, wait_until_equal};

use super::support::{
    HEAL_TIMEOUT, TIMEOUT_FACTOR, assert_same_masters, lose_disk, nothing_is_lost, pair,
    signal_all, wait_for_restart, wait_until_restored, write_manifest,
};

#[test]
#[ignore = "long"]
fn a_replica_without_its_data_is_rebuilt() {
    let story = Story::begin();
    let local = pair();
    let writers = Writers::start("w", &[local.service("rw").unwrap()], 2, Pace::default());
    writers.wait_for_more(1000).unwrap();
    let before = local.report().unwrap();
    let replica = before.replica().unwrap();
    lose_disk(&local, replica);
    wait_for_restart(&local, replica);
    let ledger = writers.finish().unwrap();
    let after = local.wait_until_ready().unwrap();
    assert_same_masters(&before, &after);
    nothing_is_lost(&story, &local, &ledger);
}

#[test]
fn a_primary_without_its_data_is_replaced_and_rebuilt() {
    let story = Story::begin();
    let local = pair();
    // Stop writing first, because unreplicated writes are lost with the disk.
    let writers = Writers::start("v", &[local.service("a").unwrap()], 2, Pace::default());
    writers.wait_for_more(1000).unwrap();
    let ledger = writers.finish().unwrap();
    nothing_is_lost(&story, &local, &ledger);
    let before = local.report().unwrap();
    let master = before.master("a").unwrap();
    lose_disk(&local, master);
    let after = wait_until_restored(&local, "a", master.epoch);
    assert_ne!(after.master("a").unwrap().name, master.name);
    assert_eq!(after.member(&master.name).unwrap().role, "replica");
    nothing_is_lost(&story, &local, &ledger);
}

#[test]
#[ignore = "long"]
fn a_lone_master_without_its_data_is_rebuilt_from_its_peer() {
    let story = Story::begin();
    let local = Local::start("double-master-no-replicas.yaml", TIMEOUT_FACTOR).unwrap();
    let name = local.report().unwrap().members[0].name.clone();
    let resource = name.rsplit_once("-a-").unwrap().0.to_owned();
    let writers = Writers::start("l", &[local.service("a").unwrap()], 2, Pace::default());
    writers.wait_for_more(1000).unwrap();
    let before = local.report().unwrap();
    let lost = before.member(&format!("{resource}-a-0")).unwrap();
    let ledger = writers.finish().unwrap();
    nothing_is_lost(&story, &local, &ledger);
    lose_disk(&local, lost);
    wait_for_restart(&local, lost);
    let after = local.wait_until_ready().unwrap();
    assert!(
        after.master("a").unwrap().epoch > lost.epoch,
        "its ids are not used twice"
    );
    nothing_is_lost(&story, &local, &ledger);
}

/// Starts a pair with short log retention and a long timeout for hung processes.
fn pair_with_short_logs(directory: &ScratchDirectory) -> Local {
    let spec = "replicasPerMaster: 1, \
                failover: {probeIntervalMs: 100, hangTimeoutMs: 500, linkTimeoutMs: 500, restartHungMs: 120000}, \
                config: {binlog-file-size: 1mb, expire-logs-nums: '1', binlog-size-max: 2mb}";
    let manifest = write_manifest(directory, "DoubleMaster", spec);
    Local::start_file(&manifest, TIMEOUT_FACTOR).unwrap()
}

/// Returns a load that exceeds both the log retention of that pair and the socket buffers.
fn more_than_is_kept() -> Load {
    Load::new("purged", 0..30_000).with_value_bytes(1000)
}

/// Whether an instance has purged its log down to the retention limit.
fn has_purged(local: &Local, name: &str) -> Result<bool> {
    let log = local.data().join(format!("instances/{name}/data/db0/log"));
    let mut bytes = 0;
    for file in std::fs::read_dir(log)? {
        // The file may be purged concurrently.
        bytes += file?.metadata().map_or(0, |found| found.len());
    }
    Ok(bytes < 4 << 20)
}

#[test]
#[ignore = "slow"]
fn a_slot_that_needs_purged_log_gets_an_automatic_full_resync() {
    let story = Story::begin();
    let directory = ScratchDirectory::new(None).unwrap();
    let local = pair_with_short_logs(&directory);
    let slots = ["a", "b"].map(|suffix| local.service(suffix).unwrap());
    let writers = Writers::start("p", &slots, 1, Pace::default());
    writers.wait_for_more(500).unwrap();
    let ledger = writers.finish().unwrap();
    nothing_is_lost(&story, &local, &ledger);
    let before = local.report().unwrap();
    let behind: Vec<&Member> = before.members.iter().filter(|m| m.slot == "b").collect();
    signal_all(&behind, Signal::STOP);
    let load = more_than_is_kept();
    load.write(before.master("a").unwrap().instance().unwrap(), 2)
        .unwrap();
    let source = before.master("a").unwrap().name.clone();
    wait_for("the purge of the log", HEAL_TIMEOUT, || {
        Ok(has_purged(&local, &source)?.then_some(()))
    })
    .unwrap();
    signal_all(&behind, Signal::CONT);
    let asked = wait_for(
        "the full resync in the runtime's output",
        HEAL_TIMEOUT,
        || Ok(local.output().contains("that the log of").then_some(())),
    );
    assert!(asked.is_ok(), "{:?}: {}", local.report(), local.output());
    nothing_is_lost(&story, &local, &ledger);
    for instance in local.instances().unwrap() {
        load.check(instance, &[]).unwrap();
    }
    let after = local.report().unwrap();
    let peer = &after.master("b").unwrap().links[0];
    assert!(peer.full_resyncs >= 1, "{peer:?}");
}

#[test]
#[ignore = "long"]
fn a_replica_that_needs_purged_log_gets_a_full_resync() {
    let story = Story::begin();
    let directory = ScratchDirectory::new(None).unwrap();
    let local = pair_with_short_logs(&directory);
    let before = local.report().unwrap();
    let (master, replica) = (
        before.master("a").unwrap(),
        before.member("dm-a-1").unwrap(),
    );
    let replica = if replica.name == master.name {
        "dm-a-0"
    } else {
        "dm-a-1"
    };
    let replica = before.member(replica).unwrap();
    send(replica.pid.unwrap(), Signal::STOP).unwrap();
    let load = more_than_is_kept();
    load.write(master.instance().unwrap(), 2).unwrap();
    wait_for("the purge of the log", HEAL_TIMEOUT, || {
        Ok(has_purged(&local, &master.name)?.then_some(()))
    })
    .unwrap();
    send(replica.pid.unwrap(), Signal::CONT).unwrap();
    let healed = wait_for("a finished full resync", HEAL_TIMEOUT, || {
        let report = local.report()?;
        let links = &report.member(&replica.name)?.links;
        Ok(links
            .iter()
            .any(|link| link.full_resyncs >= 1)
            .then_some(()))
    });
    assert!(healed.is_ok(), "{:?}: {}", local.report(), local.output());
    local.wait_until_ready().unwrap();
    let took = wait_until_equal(&local.instances().unwrap(), HEAL_TIMEOUT).unwrap();
    story.says(format_args!("equal after {} ms", took.as_millis()));
    load.check(replica.instance().unwrap(), &[]).unwrap();
}
