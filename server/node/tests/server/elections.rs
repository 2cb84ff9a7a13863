//! Groups with `sync-voters` that elect their primary.
//!
//! Most tests have an `election-timeout` that no stall of the machine reaches. A refused connection needs none.

use crate::gate::Gate;
use crate::quorum::{
    NEVER_RESTING, await_voters, cut_links, group_on, list_voters, promote, send_alone,
};
use crate::support::{Client, Site, TIMEOUT, converged, free_port, status, until, until_within};
use std::path::Path;
use std::time::Duration;
use tandem_instance::base::machine::Machine;
use tandem_proto::StoredDatabase;
use tandem_proto::status::quorum::{Charter, ElectionCause, ElectionMode, are_same_seats};
use tandem_sim::disk::SimDisk;

pub(crate) fn prepare<const N: usize>() -> [Site; N] {
    let mut sites = [(); N].map(|()| Site::prepare(&["--election-timeout", "60000"]));
    list_voters(&mut sites);
    sites
}

/// Starts a group, and waits until it can elect. The first instance is the primary.
pub(crate) fn start<const N: usize>(mut sites: [Site; N]) -> [Site; N] {
    sites.iter_mut().for_each(Site::begin);
    await_group(&sites);
    sites[0].client().ok(&["SET", "key", "1"]);
    sites
}

/// Waits until one of these instances accepts writes, and returns its index.
pub(crate) fn await_primary(sites: &[Site]) -> usize {
    let mut primary = None;
    until("a primary is elected", || {
        primary = sites.iter().position(|it| it.status().writable);
        primary.is_some()
    });
    primary.expect("a primary")
}

pub(crate) fn await_charter(sites: &[Site], holds: impl Fn(&Charter) -> bool) {
    // Stalls make an election timeout up to 16 times as long.
    until_within(2 * TIMEOUT, "all instances have the charter", || {
        sites
            .iter()
            .all(|it| it.status().charter().is_some_and(&holds))
    });
}

/// Waits until exactly these instances vote for a primary under a binding charter, and returns its index.
pub(crate) fn await_group(sites: &[Site]) -> usize {
    let ids: Vec<_> = sites.iter().map(|it| it.status().instance_id).collect();
    await_charter(sites, |it| {
        it.is_binding() && it.voters.earlier.is_empty() && are_same_seats(&it.voters.current, &ids)
    });
    let leads_all = |site: &Site| {
        let status = site.status();
        status.writable
            && status
                .leader()
                .is_some_and(|it| it.is_settled && it.in_sync.len() == ids.len())
    };
    until("all voters follow one primary", || {
        sites.iter().any(leads_all)
    });
    await_primary(sites)
}

/// Waits until each of these instances has decided against standing.
pub(crate) fn await_obstacles(sites: &[Site]) {
    for site in sites {
        until("the voter reports why it does not stand", || {
            site.client()
                .info("replication", "quorum_obstacle")
                .is_some()
        });
        assert!(!site.status().writable);
    }
}

pub(crate) fn assert_continues(primary: &Site) {
    primary
        .client()
        .expect(&[("GET key", "1"), ("SET later 1", "OK")]);
}

pub(crate) fn last_cause(winner: &Site) -> ElectionCause {
    let mut cause = None;
    until("the election is recorded", || {
        let quorum = winner.status().quorum.expect("quorum mode");
        let own = quorum
            .elections
            .iter()
            .find(|it| it.term == quorum.promised);
        cause = own.map(|it| it.cause);
        cause.is_some()
    });
    cause.expect("a cause")
}

pub(crate) fn wipe(site: &mut Site) {
    site.end();
    std::fs::remove_dir_all(site.directory()).expect("a directory");
}

pub(crate) fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let copy = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_directory(&entry.path(), &copy);
        } else {
            std::fs::copy(entry.path(), copy).expect("a copy");
        }
    }
}

#[test]
fn three_servers_replace_their_primary_and_tell_sentinel_clients() {
    let mut sites = prepare::<3>();
    let sentinels = sites.each_mut().map(|site| {
        let port = free_port();
        site.configure(&["--sentinel-port", &port.to_string()]);
        port
    });
    let await_named = |sentinel: u16, primary: &Site| {
        until("the Sentinel names the primary", || {
            let named = Client::connect(sentinel).line("SENTINEL get-master-addr-by-name mymaster");
            named == format!("[127.0.0.1 {}]", primary.port)
        });
    };
    let mut sites = start(sites);
    sites[0].end();
    let winner = 1 + await_primary(&sites[1..]);
    assert_continues(&sites[winner]);
    await_named(sentinels[3 - winner], &sites[winner]);

    sites[0].begin();
    assert_eq!(await_group(&sites), winner);
    await_named(sentinels[0], &sites[winner]);

    let failover = ["SENTINEL", "FAILOVER", "mymaster"];
    sites[winner]
        .client()
        .ok(&["ACL", "SETUSER", "reader", "on", ">word", "+@read"]);
    let mut reader = Client::connect(sentinels[winner]);
    reader.ok(&["AUTH", "reader", "word"]);
    reader.fails_with(&failover, "NOPERM");
    until("the failover begins", || {
        Client::connect(sentinels[0]).line(&failover.join(" ")) == "OK"
    });
    until("the primary has stepped down", || {
        !sites[winner].status().writable
    });
    assert_ne!(await_group(&sites), winner);

    sites[0]
        .client()
        .ok(&["CONFIG", "SET", "requirepass", "secret"]);
    Client::connect(sentinels[0]).fails_with(&failover, "NOAUTH");
}

#[test]
fn a_primary_that_is_cut_off_is_replaced_and_discards_its_last_write() {
    let sites = start(prepare::<3>());
    sites[0]
        .client()
        .ok(&["CONFIG", "SET", "election-timeout", "600"]);
    // After a stall, another voter may lead by now, and has put its own long timeout back.
    until("all voters have the short timeout", || {
        if !sites[0].status().writable {
            sites[0].client().line("REPLICAOF NO ONE");
        }
        let is_short = |it: &Charter| it.timing.election_timeout_ms == 600;
        sites
            .iter()
            .all(|it| it.status().charter().is_some_and(is_short))
    });
    let _writer = send_alone(&sites[0], "SET lost 1");
    await_charter(&sites[1..], |it| it.timing.election_timeout_ms == 60_000);
    let winner = 1 + await_primary(&sites[1..]);
    assert_continues(&sites[winner]);

    cut_links(&sites[0], "0");
    until("the former primary has learnt of its successor", || {
        !sites[0].status().role.is_primary()
    });
    let winner = await_group(&sites);
    sites[winner].client().expect(&[("EXISTS lost", "0")]);
    converged(&sites[0], &sites[winner]);
}

#[test]
fn a_commit_that_outlasts_the_election_timeout_deposes_nobody() {
    let sites = start(prepare::<3>());
    sites[0]
        .client()
        .ok(&["CONFIG", "SET", "election-timeout", "3000"]);
    await_charter(&sites, |it| it.timing.election_timeout_ms == 3_000);
    let database = sites[0].database(StoredDatabase(0));
    let commit = database.commit();
    let mut replica = sites[1].client();
    let before = status(&mut replica);
    until("the timeout has passed", || {
        status(&mut replica).uptime_ms > before.uptime_ms + 4_500
    });
    drop(commit);
    assert_continues(&sites[0]);
    assert_eq!(status(&mut replica).epoch, before.epoch);
}

#[test]
fn a_primary_with_a_failed_disk_is_replaced() {
    let disk = SimDisk::default();
    let mut sites = prepare::<3>();
    sites[0].begin_on(Gate::before(disk.clone()).machine());
    sites[1..].iter_mut().for_each(Site::begin);
    await_group(&sites);
    let mut client = sites[0].client();
    client.ok(&["SET", "key", "1"]);
    disk.die_after(Some(0));
    client.ask(&["SET", "unsaved", "1"]);
    assert_continues(&sites[1 + await_primary(&sites[1..])]);
}

/// Returns the command that moves the role of primary from the first voter to the second, with no time to collect.
fn transfer_command(sites: &[Site; 3]) -> String {
    let epoch = sites[0].status().epoch.next();
    let ids = sites.each_ref().map(|it| it.status().instance_id).join(",");
    let [first, _, third] = sites.each_ref().map(|it| format!("127.0.0.1:{}", it.port));
    format!("TANDEM QUORUM LEAD {epoch} 1 {ids} 0 FIRST {first} {third}")
}

#[test]
fn a_transfer_has_as_long_to_collect_as_an_election() {
    let sites = start(prepare::<3>());
    until("the transfer succeeds", || {
        let reply = sites[1].client().line(&transfer_command(&sites));
        reply.starts_with('{')
    });
    assert_eq!(await_group(&sites), 1);
    assert_continues(&sites[1]);
}

#[test]
fn a_candidate_whose_disk_hangs_is_replaced_as_unfit() {
    let gate = Gate::default();
    let mut sites = prepare::<3>();
    sites[0].begin();
    sites[1].begin_on(gate.machine());
    sites[2].begin();
    await_group(&sites);
    let mut client = sites[0].client();
    client.ok(&["SET", "key", "1"]);
    // The disk timeout is never below the election timeout.
    client.ok(&["CONFIG", "SET", "election-timeout", "10000"]);
    await_charter(&sites, |it| it.timing.election_timeout_ms == 10_000);
    sites[1]
        .client()
        .ok(&["CONFIG", "SET", "election-timeout", "10000"]);

    let epoch = sites[0].status().epoch;
    let transfer = transfer_command(&sites) + "\r\n";
    let mut candidate = sites[1].client();
    gate.hold_syncs("/instance");
    candidate.send(transfer.as_bytes());
    let mut winner = None;
    until_within(6 * TIMEOUT, "another voter is elected", || {
        winner = [&sites[0], &sites[2]].into_iter().find(|site| {
            let status = site.status();
            status.writable && status.epoch > epoch
        });
        winner.is_some()
    });
    gate.open(None);
    let winner = winner.expect("a winner");
    assert_eq!(last_cause(winner), ElectionCause::Unfit);
    assert_continues(winner);
}

#[test]
fn a_candidate_is_not_superseded_by_a_voter_that_dials_with_its_epoch() {
    let gate = Gate::default();
    let machines = [Machine::default(), gate.machine(), Machine::default()];
    let [primary, candidate, voter] = group_on(NEVER_RESTING, &machines);
    let epoch = primary.status().epoch.next();
    gate.hold_syncs("/quorum");
    let mut administrator = candidate.client();
    administrator.ask_line("REPLICAOF NO ONE");
    let has_promised = |site: &Site| {
        site.status()
            .quorum
            .is_some_and(|it| it.promised.epoch == epoch)
    };
    until("the candidate has its own vote", || {
        gate.admit_until(|| has_promised(&candidate))
    });
    until("the candidate has won", || {
        has_promised(&voter) && gate.is_reached()
    });

    let follow = format!("TANDEM FOLLOW {epoch} 127.0.0.1 {}", candidate.port);
    voter.tool().expect(&[(&follow, "OK")]);
    until("the candidate has answered the voter", || {
        let links = voter.status().links;
        links
            .iter()
            .any(|it| it.reason.contains(&format!("epoch {epoch}")))
    });
    gate.open(None);
    assert_eq!(administrator.next_line(), "OK");
    await_voters(&candidate, 3);
}

/// Starts three voters whose disks are behind this gate. The first is the primary, and has a key.
fn start_behind(gate: &Gate, words: &[&str]) -> [Site; 3] {
    let mut sites = [(); 3].map(|()| Site::prepare(words));
    list_voters(&mut sites);
    for site in &mut sites {
        site.begin_on(gate.machine());
    }
    let primary = await_group(&sites);
    sites.swap(0, primary);
    sites[0].client().ok(&["SET", "key", "1"]);
    sites
}

/// A promise is stored twice, and the default timeout of a call is one second.
const SLOW_REPLACEMENT: Duration = Duration::from_millis(800);

#[test]
#[ignore = "long"]
fn a_command_promotes_although_a_promise_takes_longer_than_a_call_may() {
    let gate = Gate::default();
    let sites = start_behind(&gate, &["--election-timeout", "0"]);
    gate.delay_replacing(SLOW_REPLACEMENT);
    until("the promotion succeeds", || {
        sites[1].client().line("REPLICAOF NO ONE") == "OK"
    });
    gate.delay_replacing(Duration::ZERO);
    assert_eq!(await_primary(&sites), 1);
    assert_continues(&sites[1]);
}

#[test]
#[ignore = "long"]
fn voters_elect_although_a_promise_takes_longer_than_a_call_may() {
    let gate = Gate::default();
    let mut sites = start_behind(&gate, &[]);
    gate.delay_replacing(SLOW_REPLACEMENT);
    sites[0].end();
    let survivors = &sites[1..];
    until_within(3 * TIMEOUT, "a primary is elected", || {
        survivors.iter().any(|it| it.status().writable)
    });
    gate.delay_replacing(Duration::ZERO);
    assert_continues(&survivors[await_primary(survivors)]);
}

#[test]
fn a_primary_hands_over_before_it_stops_but_not_to_priority_zero() {
    let mut sites = start(prepare::<3>());
    let never = sites[1].status().instance_id;
    sites[1]
        .client()
        .ok(&["CONFIG", "SET", "replica-priority", "0"]);
    await_charter(&sites, |it| it.priority_of(&never) == 0);
    sites[0].switch_over();
    assert_eq!(await_primary(&sites[1..]), 1);
    assert_eq!(last_cause(&sites[2]), ElectionCause::Shutdown);
    sites[0].end();
    assert_continues(&sites[2]);
}

#[test]
fn while_elections_are_paused_only_the_last_primary_resumes() {
    let mut sites = start(prepare::<3>());
    sites[0]
        .client()
        .ok(&["CONFIG", "SET", "election-timeout", "0"]);
    await_charter(&sites, |it| it.mode == ElectionMode::Paused);
    sites[0].switch_over();
    assert_continues(&sites[0]);
    sites[0].end();
    await_obstacles(&sites[1..]);
    sites[0].begin();
    assert_eq!(await_group(&sites), 0);
}

#[test]
fn two_of_four_voters_elect_nobody_and_three_do() {
    let mut sites = start(prepare::<4>());
    sites[1].end();
    sites[0].end();
    await_obstacles(&sites[2..]);
    sites[2]
        .client()
        .fails_with(&["REPLICAOF", "NO", "ONE"], "NOREPLICAS");
    sites[1].begin();
    assert_continues(&sites[1 + await_primary(&sites[1..])]);
}

#[test]
fn a_group_that_restarts_elects_with_every_boot_role() {
    let mut sites = start(prepare::<3>());
    for boot_role in ["auto", "resume", "waiting"] {
        for site in &mut sites {
            site.end();
            site.configure(&["--boot-role", boot_role]);
        }
        sites.iter_mut().for_each(Site::begin);
        assert_continues(&sites[await_group(&sites)]);
    }
}

#[test]
fn a_replaced_disk_gets_a_seat_but_two_need_an_administrator() {
    let mut sites = start(prepare::<3>());
    wipe(&mut sites[0]);
    sites[0].begin();
    let winner = await_group(&sites);
    converged(&sites[winner], &sites[0]);

    wipe(&mut sites[3 - winner]);
    wipe(&mut sites[winner]);
    sites[1..].iter_mut().for_each(Site::begin);
    await_obstacles(&sites[..1]);
    sites[1]
        .client()
        .fails_with(&["REPLICAOF", "NO", "ONE"], "NOREPLICAS");
    until("the survivor is promoted", || {
        sites[0].client().line("REPLICAOF NO ONE") == "OK"
    });
    assert_continues(&sites[await_group(&sites)]);
}

#[test]
fn a_copy_that_lacks_only_writes_is_noticed_after_all_have_stopped() {
    let mut sites = start(prepare::<3>());
    let copy = tempfile::tempdir().unwrap();
    sites[2].end();
    copy_directory(&sites[2].directory(), copy.path());
    sites[2].begin();
    sites[1].end();
    sites[0].client().ok(&["SET", "acknowledged", "1"]);
    sites[0].end();
    wipe(&mut sites[2]);
    copy_directory(copy.path(), &sites[2].directory());
    sites.iter_mut().for_each(Site::begin);
    let mut restored = sites[2].client();
    restored.wait_for_info("replication", "quorum_restored", "1");
    await_group(&sites);
    sites[2].client().wait_for_value("acknowledged", "1");
}

#[test]
fn a_restored_copy_of_a_directory_is_noticed_and_refilled() {
    let mut sites = start(prepare::<3>());
    let copy = tempfile::tempdir().unwrap();
    sites[2].end();
    copy_directory(&sites[2].directory(), copy.path());
    sites[2].begin();
    await_group(&sites);

    // The copy lacks a promise, and a write that only the primary has besides.
    promote(&sites[1]);
    await_voters(&sites[1], 3);
    await_group(&sites);
    sites[0].end();
    sites[1].client().ok(&["SET", "acknowledged", "1"]);
    wipe(&mut sites[2]);
    copy_directory(copy.path(), &sites[2].directory());
    sites[2].begin();
    let mut restored = sites[2].client();
    restored.wait_for_info("replication", "quorum_restored", "1");
    restored.wait_for_value("acknowledged", "1");
    sites[0].begin();
    assert_continues(&sites[await_group(&sites)]);
}

#[test]
fn a_group_grows_and_shrinks_to_two_voters_by_restarts() {
    let mut sites = Vec::from(start(prepare::<3>()));
    sites.push(Site::prepare(&["--election-timeout", "60000"]));
    for count in [4, 3, 2] {
        sites.truncate(count);
        list_voters(&mut sites);
        sites.iter_mut().rev().for_each(Site::restart);
        if count > 2 {
            await_group(&sites);
        } else {
            await_charter(&sites, |it| !it.is_in_force());
        }
        let primary = await_primary(&sites);
        sites.swap(0, primary);
        sites[0]
            .client()
            .wait_for_info("replication", "quorum_voters", &count.to_string());
        assert_continues(&sites[0]);
    }
    promote(&sites[1]);
    assert_continues(&sites[1]);
}

#[test]
fn a_group_that_elects_leaves_quorum_mode_by_restarts() {
    let mut sites = start(prepare::<3>());
    for site in sites.iter_mut().rev() {
        site.configure(&["--sync-voters", ""]);
        site.switch_over();
        site.restart();
    }
    assert_continues(&sites[0]);
    for site in &sites {
        converged(&sites[0], site);
        assert_eq!(site.status().quorum, None);
    }
}
