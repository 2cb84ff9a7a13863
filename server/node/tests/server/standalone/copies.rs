//! Copies of data directories, which have the ids and the stored addresses of their originals.

use super::{await_obstacle, pair_by_command};
use crate::elections::{
    assert_continues, await_group, await_primary, copy_directory, prepare, start, wipe,
};
use crate::quorum::list_voters;
use crate::support::{
    Site, assert_error, converged, free_port, primary_with_replica, until, wait_for_replica,
};
use tandem_proto::Address;

/// Copies a directory between two runs of its server.
fn copy(original: &mut Site, copy: &Site) {
    original.end();
    copy_directory(&original.directory(), &copy.directory());
    original.begin();
}

fn await_refusal(copy: &Site, part: &str) {
    until("the link of the copy is refused", || {
        let links = copy.status().links;
        links.iter().any(|it| it.reason.contains(part))
    });
}

#[test]
fn a_copy_of_the_whole_group_stays_among_itself() {
    let mut originals = start(prepare::<3>());
    let mut copies = prepare::<3>();
    originals.iter_mut().for_each(Site::end);
    for (original, copy) in originals.iter().zip(&copies) {
        copy_directory(&original.directory(), &copy.directory());
    }
    originals.iter_mut().for_each(Site::begin);
    let original = &originals[await_group(&originals)];
    original.client().ok(&["SET", "original", "1"]);
    let term = original.status().ballot().synced;

    copies.iter_mut().rev().for_each(Site::begin);
    let mut client = copies[await_group(&copies)].client();
    client.expect(&[("KEYS *", "[key]"), ("FLUSHALL", "OK")]);
    for copy in &copies {
        let neighbours = copy.status().neighbours;
        let is_copy = |port| copies.iter().any(|it| it.port == port);
        assert!(neighbours.values().all(|it| is_copy(it.port)));
    }
    assert_continues(original);
    assert_eq!(original.status().ballot().synced, term);
}

#[test]
fn copies_without_the_list_do_not_disturb_the_group() {
    let mut sites = start(prepare::<3>());
    let mut copies = [(); 2].map(|()| Site::prepare(&[]));
    copy(&mut sites[1], &copies[1]);
    await_group(&sites);
    sites.iter_mut().rev().for_each(Site::end);
    copy_directory(&sites[0].directory(), &copies[0].directory());
    // It begins an epoch in Async mode, which would end the elections of any voter that believes it.
    copies[0].begin();
    copies[0].client().ok(&["FLUSHALL"]);
    sites.iter_mut().for_each(Site::begin);
    let primary = await_group(&sites);
    copies[1].configure(&["--replicaof", &format!("127.0.0.1 {}", sites[primary].port)]);
    copies[1].begin();
    await_refusal(&copies[1], "sync-voters");
    assert_continues(&sites[primary]);
    assert_eq!(await_group(&sites), primary);
}

#[test]
fn a_voter_that_was_cloned_from_another_stops_and_says_why() {
    let mut sites = start(prepare::<3>());
    wipe(&mut sites[2]);
    let [_, original, clone] = &mut sites;
    original.end();
    copy_directory(&original.directory(), &clone.directory());
    clone.begin();
    await_obstacle(clone, &format!("127.0.0.1:{}", original.port));
    assert!(!clone.status().links.iter().any(|it| it.state.is_up()));

    original.begin();
    assert!(clone.failure().contains("empty"));
    wipe(clone);
    clone.begin();
    assert_continues(&sites[await_group(&sites)]);
}

#[test]
fn two_voters_can_swap_their_directories() {
    let mut sites = start(prepare::<3>());
    sites.iter_mut().rev().for_each(Site::end);
    let aside = sites[1].directory().with_file_name("aside");
    std::fs::rename(sites[1].directory(), &aside).unwrap();
    std::fs::rename(sites[2].directory(), sites[1].directory()).unwrap();
    std::fs::rename(aside, sites[2].directory()).unwrap();
    sites.iter_mut().for_each(Site::begin);
    let primary = await_group(&sites);
    sites[primary].end();
    sites.swap(0, primary);
    assert_continues(&sites[1 + await_primary(&sites[1..])]);
}

#[test]
fn the_copy_of_an_async_replica_does_not_take_its_link() {
    let (primary, mut replica) = primary_with_replica(&[]);
    let mut clone = Site::prepare(&["--replicaof", &format!("127.0.0.1 {}", primary.port)]);
    replica.end();
    copy_directory(&replica.directory(), &clone.directory());
    replica.begin();
    wait_for_replica(&primary, &replica);
    clone.begin();
    await_refusal(&clone, "copy");
    primary.client().ok(&["SET", "later", "1"]);
    converged(&primary, &replica);
    clone.client().expect(&[("EXISTS later", "0")]);
}

/// Returns the addresses of other instances that a directory has stored.
fn stored_addresses(site: &Site) -> Vec<Address> {
    let meta = site.identity();
    let neighbours = meta.neighbours.iter().map(|it| it.address.clone());
    let others = meta.other_addresses().chain(neighbours);
    others.chain(meta.follow.clone()).collect()
}

#[test]
fn copies_that_list_one_real_voter_do_not_get_its_vote() {
    let mut originals = start(prepare::<3>());
    let mut copies = [(); 2].map(|()| Site::prepare(&[]));
    let ports = [copies[0].port, copies[1].port, originals[2].port];
    let list = ports.map(|it| format!("127.0.0.1:{it}")).join(" ");
    originals.iter_mut().rev().for_each(Site::end);
    for (original, copy) in originals.iter().zip(&mut copies) {
        copy_directory(&original.directory(), &copy.directory());
        copy.configure(&["--sync-voters", &list]);
    }
    originals.iter_mut().for_each(Site::begin);
    await_group(&originals);
    let promised = || originals[2].status().quorum.expect("a voter").promised;
    let before = promised();

    copies.iter_mut().for_each(Site::begin);
    // Whether they succeed or not, they ask for an epoch above that of the originals.
    for copy in &copies {
        copy.tool().call_line("REPLICAOF NO ONE");
    }
    assert_eq!(promised(), before);
    assert_continues(&originals[await_group(&originals)]);
}

#[test]
fn the_copy_of_a_replica_follows_only_what_its_configuration_names() {
    let (primary, mut replica) = primary_with_replica(&[]);
    primary.client().ok(&["SET", "key", "1"]);
    converged(&primary, &replica);
    let mut rehearsal = Site::prepare(&[]);
    replica.end();
    copy_directory(&replica.directory(), &rehearsal.directory());
    rehearsal.begin();
    assert_eq!(stored_addresses(&rehearsal), []);
    let mut client = rehearsal.client();
    assert_error(&client.call_line("DEL key"), "READONLY");
    client.expect(&[("REPLICAOF NO ONE", "OK"), ("DEL key", "1")]);
}

#[test]
fn the_copy_of_a_master_has_neither_peers_nor_duplications() {
    let [mut one, two] = ["1", "2"].map(|id| Site::start(&["--server-id", id]));
    pair_by_command(&one, &two);
    one.client().expect(&[("DUP CLUSTER east", "OK")]);
    let mut rehearsal = Site::prepare(&["--server-id", "1"]);
    copy(&mut one, &rehearsal);
    let enabled = "CONFIG GET duplication-enabled";
    for _ in 0..2 {
        rehearsal.restart();
        assert_eq!(stored_addresses(&rehearsal), []);
        let mut client = rehearsal.client();
        client.expect(&[(enabled, "[duplication-enabled no]")]);
    }

    let enable = ["CONFIG", "SET", "duplication-enabled", "yes"];
    rehearsal.client().ok(&enable);
    rehearsal.restart();
    let mut client = rehearsal.client();
    client.expect(&[(enabled, "[duplication-enabled yes]")]);
}

#[test]
fn a_group_that_only_changes_its_ports_keeps_its_peers() {
    let mut sites = prepare::<3>();
    for site in &mut sites {
        site.configure(&["--server-id", "1"]);
    }
    let mut sites = start(sites);
    let other = Site::start(&["--server-id", "2"]);
    pair_by_command(&sites[0], &other);
    until("all voters know the peer", || {
        let knows = |site: &Site| site.identity().group_peers.len() == 1;
        sites[1..].iter().all(knows)
    });
    for site in sites.iter_mut().rev() {
        site.end();
        site.port = free_port();
    }
    list_voters(&mut sites);
    sites.iter_mut().for_each(Site::begin);
    let primary = await_group(&sites);
    other.client().ok(&["SET", "later", "1"]);
    sites[primary].client().wait_for_value("later", "1");
}

#[test]
fn an_older_copy_of_a_voter_does_not_outvote_the_only_one_with_a_write() {
    let mut sites = start(prepare::<3>());
    let older = tempfile::tempdir().unwrap();
    sites[2].end();
    copy_directory(&sites[2].directory(), older.path());
    sites[2].begin();
    sites[1].end();
    sites[0].client().ok(&["SET", "acknowledged", "1"]);
    wipe(&mut sites[2]);
    sites[0].end();
    copy_directory(older.path(), &sites[2].directory());
    sites[1..].iter_mut().for_each(Site::begin);
    await_obstacle(&sites[2], "lost");

    sites[0].begin();
    let primary = await_group(&sites);
    sites[primary].client().expect(&[("GET acknowledged", "1")]);
}
