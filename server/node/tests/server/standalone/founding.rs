//! The first start of a group.

use super::await_obstacle;
use crate::elections::{assert_continues, await_group, await_primary, prepare, start, wipe};
use crate::quorum::list_voters;
use crate::support::{Client, Site, free_port, until};
use tandem_instance::identity::{MetaFile, StoredRole};
use tandem_proto::Epoch;
use tandem_store::disk::RealDisk;

#[test]
fn empty_servers_wait_for_the_one_with_the_data() {
    let mut sites = [(); 3].map(|()| Site::start(&["--election-timeout", "60000"]));
    sites[2].client().ok(&["SET", "key", "1"]);
    list_voters(&mut sites);
    sites[..2].iter_mut().for_each(Site::restart);
    await_obstacle(&sites[0], &format!("127.0.0.1:{} has data", sites[2].port));
    sites[0]
        .client()
        .fails_saying(&["REPLICAOF", "NO", "ONE"], "has data");
    assert_continues(&sites[2]);

    sites[2].restart();
    assert_eq!(await_group(&sites), 2);
    assert_continues(&sites[2]);
}

#[test]
fn two_servers_with_different_data_wait_for_a_decision() {
    let mut sites = [(); 3].map(|()| Site::start(&["--election-timeout", "60000"]));
    sites[0].client().ok(&["SET", "other", "1"]);
    sites[1].client().ok(&["SET", "key", "1"]);
    list_voters(&mut sites);
    sites.iter_mut().for_each(Site::restart);
    for site in &sites {
        await_obstacle(site, "different data sets");
    }
    wipe(&mut sites[0]);
    sites[0].begin();
    assert_eq!(await_group(&sites), 1);
    assert_continues(&sites[1]);
}

#[test]
fn a_founder_that_has_stored_its_term_but_not_its_role_tries_again() {
    // Two voters have no charter, like any group at its first start.
    let mut sites = prepare::<2>();
    sites.iter_mut().for_each(Site::begin);
    assert_eq!(await_primary(&sites), 0);
    sites.iter_mut().for_each(Site::end);
    let file = MetaFile::new(std::sync::Arc::new(RealDisk), &sites[0].directory());
    let mut meta = file.load().unwrap().unwrap();
    meta.role = StoredRole::Waiting;
    meta.epoch = Epoch::NONE;
    meta.writer_epoch = Epoch::NONE;
    meta.incarnation = 0;
    file.store(&meta).unwrap();
    sites.iter_mut().for_each(Site::begin);
    assert_eq!(await_primary(&sites), 0);
}

#[test]
fn a_group_that_cannot_form_names_the_addresses_and_their_errors() {
    let mut sites = prepare::<3>();
    sites[0].begin();
    for silent in &sites[1..] {
        let error = format!("127.0.0.1:{}: Connection refused", silent.port);
        await_obstacle(&sites[0], &error);
    }
    let write = ["SET", "key", "1"];
    sites[0].client().fails_saying(&write, "Connection refused");
}

#[test]
fn a_group_without_a_majority_names_the_silent_voters() {
    let mut sites = start(prepare::<3>());
    sites[1..].iter_mut().for_each(Site::end);
    await_obstacle(&sites[0], &format!("127.0.0.1:{}", sites[2].port));
}

/// Starts a group whose default user is off. Returns it with its Sentinel ports.
fn without_default_user(words: &[&str]) -> ([Site; 3], [u16; 3]) {
    let mut sites = prepare::<3>();
    let sentinels = sites.each_mut().map(|site| {
        let port = free_port();
        let file = site.directory().with_file_name("users.acl");
        let users = "user default off\nuser admin on >word ~* &* +@all\n";
        std::fs::write(&file, users).expect("a file");
        site.configure(&["--aclfile", &file.display().to_string()]);
        site.configure(&["--link-secret", "a long secret of the links"]);
        site.configure(&["--sentinel-port", &port.to_string()]);
        site.configure(words);
        site.begin();
        port
    });
    (sites, sentinels)
}

fn admin(port: u16) -> Client {
    let mut client = Client::connect(port);
    client.ok(&["AUTH", "admin", "word"]);
    client
}

/// Waits until a Sentinel names another primary than `former`, and all voters follow that. Returns its port.
fn await_named(sentinel: u16, former: u16) -> u16 {
    let mut port = former;
    until("the Sentinel names a new primary", || {
        let named = Client::connect(sentinel).line("SENTINEL get-master-addr-by-name mymaster");
        let last = named.trim_end_matches(']').rsplit(' ').next();
        port = last.and_then(|it| it.parse().ok()).unwrap_or(former);
        port != former
    });
    port
}

fn await_whole(port: u16) {
    let mut client = admin(port);
    client.wait_for_info("replication", "quorum_voters_in_sync", "3");
    client.wait_for_info("replication", "quorum_elections", "automatic");
    client.wait_for_info("replication", "quorum_change_pending", "0");
}

#[test]
fn the_secret_of_the_links_is_enough_to_found_elect_and_replace_a_disk() {
    let (mut sites, sentinels) = without_default_user(&[]);
    let first = await_named(sentinels[1], 0);
    assert_eq!(first, sites[0].port);
    await_whole(first);
    wipe(&mut sites[0]);
    let second = await_named(sentinels[1], first);
    sites[0].begin();
    await_whole(second);
}

#[test]
fn a_switchover_logs_in_as_masteruser() {
    let (sites, sentinels) =
        without_default_user(&["--masteruser", "admin", "--masterauth", "word"]);
    await_whole(await_named(sentinels[1], 0));
    until("the failover begins", || {
        admin(sentinels[1]).line("SENTINEL FAILOVER mymaster") == "OK"
    });
    await_whole(await_named(sentinels[1], sites[0].port));
}
