//! Tests that a new shard checks for disk space, and copies functions and users, before it takes a partition.

use super::moves::with_replica;
use super::{Cluster, key_of, keys_of, words};
use crate::gate::Gate;
use crate::support::{Site, until, wait_for_replica};
use tandem_proto::shards::ArrivalPhase;
use tandem_proto::{ShardId, StoredDatabase};
use tandem_store::Lsn;
use tandem_store::resync::SPARE_BYTES;

/// Creates a user and a function of this name. The function returns `result`.
pub(super) fn define(site: &Site, name: &str, result: i64) {
    let mut client = site.client();
    client.ok(&["ACL", "SETUSER", name, "on", ">secret", "~*", "+@all"]);
    let body = format!("redis.register_function('{name}', function() return {result} end)");
    let code = format!("#!lua name={name}\n{body}");
    assert_eq!(client.text(&["FUNCTION", "LOAD", "REPLACE", &code]), name);
}

/// Calls the function of this name as the user of this name.
pub(super) fn call_as(site: &Site, name: &str, partition: u32) -> i64 {
    let mut client = site.client();
    client.ok(&["AUTH", name, "secret"]);
    client.integer(&["FCALL", name, "1", &key_of(partition)])
}

#[test]
fn a_new_shard_has_the_latest_functions_and_users_at_each_switch() {
    let (old, [mut new, replica]) = (Site::start(&words("1")), with_replica("2"));
    let mut cluster = Cluster::new(&[&old]);
    // As on a volume that an earlier release has left.
    define(&new, "stale", 0);
    let number = cluster.add_shard(&new);
    for partition in 0..2 {
        define(&old, "app", partition.into());
        cluster.relocate(partition, number);
        assert_eq!(call_as(&new, "app", partition), i64::from(partition));
    }
    new.client().expect(&[
        ("ACL USERS", "[app default]"),
        ("FUNCTION LIST LIBRARYNAME stale", "[]"),
    ]);

    new.end();
    replica.client().ok(&["REPLICAOF", "NO", "ONE"]);
    assert_eq!(call_as(&replica, "app", 0), 1);
}

#[test]
fn a_user_that_is_deleted_just_before_the_switch_does_not_exist_in_the_new_shard() {
    let (mut old, gate) = (Site::prepare(&words("1")), Gate::default());
    old.configure(&["--appendfsync", "no"]);
    old.begin_on(gate.machine());
    let (mut cluster, new) = (Cluster::new(&[&old]), Site::start(&words("2")));
    let number = cluster.add_shard(&new);
    define(&old, "app", 1);
    old.client().ok(&["SET", &key_of(0), "1"]);
    // The old shard syncs the partition when it is asked for it.
    gate.hold_syncs("/db0/");
    cluster.order(0, number);
    until("the new shard has the user, and asks", || {
        new.client().line("ACL USERS") == "[app default]" && gate.is_reached()
    });
    old.client().expect(&[("ACL DELUSER app", "1")]);
    gate.open(None);
    cluster.complete(0);
    new.client().expect(&[("ACL USERS", "[default]")]);
}

#[test]
#[ignore = "long"]
fn large_libraries_reach_a_new_shard() {
    let (old, new) = (Site::start(&words("1")), Site::start(&words("2")));
    let mut cluster = Cluster::new(&[&old]);
    let number = cluster.add_shard(&new);
    for name in 0..4 {
        let body = format!("redis.register_function('f{name}', function() return 1 end)");
        let code = format!("#!lua name=l{name}\n{body}\n--{}", "x".repeat(8 << 20));
        old.client().text(&["FUNCTION", "LOAD", &code]);
    }
    cluster.relocate(0, number);
    assert_eq!(new.client().integer(&["FCALL", "f3", "1", &key_of(0)]), 1);
}

#[test]
fn a_partition_stays_until_the_new_shard_has_room_for_it() {
    let (old, gate) = (Site::start(&words("1")), Gate::default());
    let new = Site::start_on(&words("2"), gate.machine());
    let mut cluster = Cluster::new(&[&old, &new]);
    let mut client = old.client();
    for key in keys_of(0).take(32) {
        let mut value = vec![0; 64 << 10];
        fastrand::fill(&mut value);
        client.ok(&[b"SET", key.as_bytes(), &value]);
    }
    gate.report_free(SPARE_BYTES + (1 << 20));
    cluster.order(0, ShardId(1));
    until("the move waits", || {
        let arrival = &cluster.status(ShardId(1)).arrivals[&0];
        assert_eq!(arrival.phase, ArrivalPhase::Copying);
        arrival.reason.ends_with("enlarge its volumes")
    });
    assert_eq!(new.database(StoredDatabase(0)).last_record(), Lsn::ZERO);
    client.ok(&["SET", &key_of(0), "meanwhile"]);

    gate.report_free(SPARE_BYTES + (8 << 20));
    cluster.await_phase(0, ArrivalPhase::Complete);
    // A session that resumes after the switch must not wait for room.
    client.expect(&[("TANDEM SHARDS SIZE test 0 1", "nil")]);
    cluster.complete(0);
    assert_eq!(new.client().text(&["GET", &key_of(0)]), "meanwhile");
}

#[test]
fn a_partition_stays_while_it_would_exceed_maxdata_or_the_volume_of_a_replica() {
    let (old, new, gate) = (
        Site::start(&words("1")),
        Site::start(&words("2")),
        Gate::default(),
    );
    let replica = Site::start_on(&words("2"), gate.machine());
    replica.follow(&new);
    wait_for_replica(&new, &replica);
    let mut cluster = Cluster::new(&[&old, &new]);
    old.client().ok(&[
        "CONFIG",
        "SET",
        "maxdata",
        "3mb",
        "maxmemory-policy",
        "volatile-lru",
    ]);
    for (site, partition) in [(&old, 0), (&new, 1)] {
        for key in keys_of(partition).take(32) {
            let mut value = vec![0; 64 << 10];
            fastrand::fill(&mut value);
            site.client().ok(&[b"SET", key.as_bytes(), &value]);
        }
    }
    until("both have measured their data", || {
        [&old, &new]
            .iter()
            .all(|site| site.number("memory", "used_data") >= 2 << 20)
    });
    gate.report_free(SPARE_BYTES + (1 << 20));
    cluster.order(0, ShardId(1));
    let waits_for = |text: &str| {
        until(text, || {
            cluster.status(ShardId(1)).arrivals[&0]
                .reason
                .contains(text)
        });
    };
    waits_for("raise `maxdata`");
    old.client().ok(&["CONFIG", "SET", "maxdata", "8mb"]);
    waits_for(&format!(":{} in the new shard needs", replica.port));
    assert_eq!(new.database(StoredDatabase(0)).last_record(), Lsn::ZERO);
    gate.report_free(SPARE_BYTES + (64 << 20));
    cluster.complete(0);
}
