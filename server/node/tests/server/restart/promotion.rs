//! A role that was assigned by a command survives a restart with the same configuration.

use crate::support::{Client, Site, until, wait_for_link, wait_for_replica};
use std::path::PathBuf;
use tandem_support::reference::Redis;

/// Starts a site with a configuration file, and `replicaof` in the file or on the command line.
fn replica_of(port: u16, is_in_file: bool) -> Site {
    let mut site = Site::prepare(&[]);
    write_file(&site, is_in_file.then_some(port));
    site.configure(&["--config", &file(&site).display().to_string()]);
    if !is_in_file {
        site.configure(&["--replicaof", "127.0.0.1", &port.to_string()]);
    }
    site.begin();
    wait_for_link(&site);
    site
}

fn file(site: &Site) -> PathBuf {
    site.directory().with_file_name("tandem.conf")
}

fn write_file(site: &Site, primary: Option<u16>) {
    let line = primary.map(|port| format!("replicaof 127.0.0.1 {port}\n"));
    std::fs::write(file(site), line.unwrap_or_default()).expect("a file");
}

fn primary_of(site: &Site) -> Option<u16> {
    let port = site.client().info("replication", "master_port");
    port.map(|port| port.parse().expect("a port"))
}

fn promote_and_restart(primary: u16) {
    for (is_in_file, rewrites) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut site = replica_of(primary, is_in_file);
        site.client().expect(&[
            ("REPLICAOF NO ONE", "OK"),
            ("CONFIG GET replicaof", "[replicaof ]"),
            ("INCR n", "1"),
        ]);
        if rewrites {
            site.client().ok(&["CONFIG", "REWRITE"]);
            let text = std::fs::read_to_string(file(&site)).expect("a file");
            assert!(!text.contains("replicaof"), "{text}");
        }
        for count in ["2", "3"] {
            site.restart();
            site.client().expect(&[("INCR n", count)]);
        }
    }
}

#[test]
fn a_replica_of_a_replica_remembers_the_primary() {
    let primary = Site::start(&["--server-id", "1"]);
    let middle = replica_of(primary.port, false);
    let mut last = replica_of(middle.port, false);
    let id = primary.status().instance_id;
    let knows_it = |site: &Site| site.status().siblings.contains(&id);
    until("it knows whose last writes it may lack", || knows_it(&last));
    drop(primary);
    last.restart();
    assert!(knows_it(&last));
}

#[test]
fn a_promotion_survives_a_restart() {
    let primary = Site::start(&["--server-id", "1"]);
    promote_and_restart(primary.port);
}

#[test]
#[ignore = "needs redis-server"]
fn a_cut_over_from_redis_survives_a_restart() {
    let redis = Redis::start_with(&["--repl-diskless-sync-delay", "0"]);
    promote_and_restart(redis.port);
}

#[test]
fn a_failover_and_its_reversal_survive_restarts_of_both_sides() {
    let mut old = Site::start(&["--server-id", "1"]);
    let mut new = replica_of(old.port, true);
    wait_for_replica(&old, &new);
    old.client().ok(&["FAILOVER"]);
    until("the roles have changed", || primary_of(&old).is_some());
    new.restart();
    old.restart();
    new.client().expect(&[("INCR n", "1")]);
    assert_eq!(primary_of(&old), Some(new.port));

    // If the other instance is promoted in the meantime, `replicaof` applies again.
    wait_for_replica(&new, &old);
    new.end();
    old.client().ok(&["REPLICAOF", "NO", "ONE"]);
    new.begin();
    assert_eq!(primary_of(&new), Some(old.port));
}

#[test]
fn the_later_of_command_and_configuration_names_the_primary() {
    let first = Site::start(&["--server-id", "1"]);
    let second = replica_of(first.port, false);
    let mut site = replica_of(first.port, true);
    site.follow(&second);
    site.restart();
    assert_eq!(primary_of(&site), Some(second.port));

    site.client()
        .expect(&[("CONFIG REWRITE", "OK"), ("REPLICAOF NO ONE", "OK")]);
    let text = std::fs::read_to_string(file(&site)).expect("a file");
    assert!(text.starts_with(&format!("replicaof 127.0.0.1 {}\n", second.port)));
    site.restart();
    assert_eq!(primary_of(&site), None);

    write_file(&site, Some(first.port));
    site.restart();
    assert_eq!(primary_of(&site), Some(first.port));
}

#[test]
#[ignore = "needs redis-server"]
fn a_new_source_in_the_configuration_deletes_no_keys_until_it_is_confirmed() {
    let redis = Redis::start_with(&["--repl-diskless-sync-delay", "0"]);
    let mut site = Site::start(&[]);
    site.client().ok(&["SET", "own", "1"]);
    let port = redis.port.to_string();
    site.configure(&["--replicaof", "127.0.0.1", &port]);
    site.restart();
    let mut source = Client::connect(redis.port);
    until("the source was probed twice", || {
        let errors = source.info("errorstats", "errorstat_ERR");
        errors.is_some_and(|count| count[6..].parse::<u32>().is_ok_and(|count| count >= 4))
    });
    site.client().expect(&[("GET own", "1")]);
    site.client().ok(&["REPLICAOF", "127.0.0.1", &port]);
    wait_for_link(&site);
    site.client().expect(&[("GET own", "nil")]);
}
