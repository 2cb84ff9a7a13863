//! A shard as one node of Redis Cluster: its description of the cluster, database 0, scripts and refusals.

use super::{Cluster, SHARD, address, key_of, keys_of, words};
use crate::support::{Client, Site};
use std::collections::BTreeSet;
use tandem_proto::shards::slot_of;
use tandem_proto::value::Value;
use tandem_proto::{Address, ShardId};
use tandem_support::reference::Redis;

/// Starts two shards. The first one has the partitions 0 and 2.
pub(super) fn two_shards() -> (Cluster, [Site; 2]) {
    let sites = ["1", "2"].map(|id| Site::start(&words(id)));
    (Cluster::new(&sites.each_ref()), sites)
}

/// Starts a replica of a shard, and waits until it has the map.
pub(super) fn replica_of(primary: &Site) -> Site {
    let replica = primary.start_replica(&SHARD);
    crate::support::until("the replica has the map", || {
        let info = replica.client().text(&["CLUSTER", "INFO"]);
        info.contains("cluster_state:ok")
    });
    replica
}

pub(super) fn moved(key: &str, site: &Site) -> String {
    format!("MOVED {} 127.0.0.1:{}", slot_of(key.as_bytes()), site.port)
}

fn texts(value: &Value) -> Vec<String> {
    let Value::Array(all) = value else {
        panic!("not an array: {value:?}");
    };
    let text = |one: &Value| one.as_str().expect("a text").to_owned();
    all.iter().map(text).collect()
}

/// Returns the keys of a whole scan. `call` sends one step.
fn scan(mut call: impl FnMut(&[&str]) -> Value) -> Vec<String> {
    let (mut cursor, mut keys) = ("0".to_owned(), Vec::new());
    loop {
        let Value::Array(reply) = call(&["SCAN", &cursor, "COUNT", "7"]) else {
            panic!("not an array");
        };
        keys.extend(texts(&reply[1]));
        reply[0].as_str().expect("a cursor").clone_into(&mut cursor);
        if cursor == "0" {
            keys.sort();
            return keys;
        }
    }
}

fn eval(client: &mut Client, script: &str, keys: &[&str], more: &[&str]) -> String {
    client.ask(&[&["EVAL", script, &keys.len().to_string()], keys, more].concat());
    client.next_line()
}

#[test]
fn a_shard_describes_the_cluster_with_stable_ids() {
    let (mut cluster, [mut one, two]) = two_shards();
    let (host, port) = ("shop-0-ro.svc".to_owned(), 6379);
    cluster.map.shards.get_mut(&ShardId(0)).unwrap().replicas = Some(Address { host, port });
    cluster.publish();
    cluster.relocate(1, ShardId(0));
    let replica = replica_of(&one);
    let ids = |sites: [&Site; 3]| sites.map(|it| it.client().text(&["CLUSTER", "MYID"]));
    let [a, b, r] = ids([&one, &two, &replica]);
    assert!(a.len() == 40 && a != b && a != r, "{a} {b} {r}");
    let (first, second, epoch) = (one.port, two.port, cluster.map.epoch);
    let of_replica = format!("{r} shop-0-ro.svc:6379@0 slave {a} 0 0 {epoch} connected");
    let nodes = format!(
        "{a} 127.0.0.1:{first}@0 master - 0 0 {epoch} connected 0-12287\n{of_replica}\n\
         {b} 127.0.0.1:{second}@0 myself,master - 0 0 {epoch} connected 12288-16383\n"
    );
    let slots = format!(
        "[[0 12287 [127.0.0.1 {first} {a} []] [shop-0-ro.svc 6379 {r} []]] [12288 16383 [127.0.0.1 {second} {b} []]]]"
    );
    let mut client = two.client();
    client.expect(&[
        ("CLUSTER NODES", &nodes),
        ("CLUSTER SLOTS", &slots),
        (&format!("CLUSTER REPLICAS {a}"), &format!("[{of_replica}]")),
        (&format!("CLUSTER SLAVES {b}"), "[]"),
        ("CLUSTER REPLICAS x", "ERR Unknown node x"),
        ("CLUSTER KEYSLOT a{foo}", "12182"),
        ("ASKING", "OK"),
    ]);
    let shards = client.line("CLUSTER SHARDS");
    let node = format!(
        "[id {r} port 6379 ip shop-0-ro.svc endpoint shop-0-ro.svc hostname shop-0-ro.svc role replica \
         replication-offset 0 health online]"
    );
    assert!(
        shards.starts_with("[[slots [0 12287] nodes [[id "),
        "{shards}"
    );
    assert!(shards.contains(&node), "{shards}");
    assert!(
        client
            .line("CLUSTER INFO")
            .contains("known_nodes:3\r\ncluster_size:2")
    );
    assert!(client.line("CLUSTER ADDSLOTS 1").contains("spec.shards"));
    assert!(client.line("HELLO").contains("mode cluster"));
    assert!(client.line("COMMAND INFO spublish").contains("1 1 1"));
    assert_eq!(client.info("cluster", "cluster_enabled").unwrap(), "1");
    assert_eq!(client.info("server", "redis_mode").unwrap(), "cluster");
    one.restart();
    assert_eq!(ids([&one, &two, &replica]), [a, b, r]);
    let shard_id = |site: &Site| site.client().text(&["CLUSTER", "MYSHARDID"]);
    assert_eq!(shard_id(&one), shard_id(&replica));
}

#[test]
fn a_shard_without_a_map_is_down_and_stays_unused() {
    let site = Site::start(&words("1"));
    let mut client = site.client();
    client.expect(&[
        ("CLUSTER SLOTS", "[]"),
        ("DBSIZE", "0"),
        ("SCAN 0", "[0 []]"),
    ]);
    assert!(
        client
            .line("CLUSTER INFO")
            .starts_with("cluster_state:fail")
    );
    for line in ["CLUSTER MYID", "GET a", "FLUSHALL", "EVAL return 0"] {
        assert!(client.line(line).starts_with("CLUSTERDOWN"), "{line}");
    }
    Cluster::new(&[&site]);
    client.ok(&["SET", "a", "1"]);
}

#[test]
fn commands_on_all_keys_cover_the_served_partitions_only() {
    let (mut cluster, sites) = two_shards();
    let mut all = BTreeSet::new();
    for partition in 0..4 {
        let mut client = sites[partition as usize % 2].client();
        for key in keys_of(partition).take(20) {
            client.ok(&["SET", &key, "1"]);
            all.extend((partition > 0).then_some(key));
        }
    }
    // The first shard keeps its copy of partition 2 until the map says that the move is complete.
    cluster.order(2, ShardId(1));
    cluster.await_phase(2, tandem_proto::shards::ArrivalPhase::Complete);
    let ([mut old, mut new], all) = (sites.each_ref().map(Site::client), Vec::from_iter(all));
    let count = format!("CLUSTER COUNTKEYSINSLOT {}", slot_of(key_of(2).as_bytes()));
    let list = format!("CLUSTER GETKEYSINSLOT {} 5", slot_of(key_of(2).as_bytes()));
    old.expect(&[("DBSIZE", "20"), (&count, "0"), (&list, "[]")]);
    new.expect(&[
        ("DBSIZE", "60"),
        (&count, "1"),
        (&list, &format!("[{}]", key_of(2))),
    ]);
    assert_eq!(texts(&old.call(&["KEYS", "*"])).len(), 20);
    assert!(old.info("keyspace", "db0").unwrap().starts_with("keys=20,"));
    assert_eq!(old.info("keyspace", "db2"), None);
    assert_eq!(scan(|args| new.call(args)), all);
    let script = ["EVAL", "return redis.call(unpack(ARGV))", "0"];
    assert_eq!(scan(|args| new.call(&[&script, args].concat())), all);
    assert!(all.contains(&new.text(&["RANDOMKEY"])));
    for client in [&mut old, &mut new] {
        assert!(client.line("FLUSHALL").starts_with("TRYAGAIN"));
        client.fails_with(&[&script[..], &["FLUSHDB"]].concat(), "TRYAGAIN");
    }
    cluster.complete(2);
    old.expect(&[("FLUSHDB", "OK"), ("DBSIZE", "0"), ("RANDOMKEY", "nil")]);
    new.expect(&[
        ("MULTI", "OK"),
        ("DBSIZE", "QUEUED"),
        ("FLUSHDB", "QUEUED"),
        (&format!("SET {} 2", key_of(3)), "QUEUED"),
        ("KEYS *", "QUEUED"),
        ("EXEC", &format!("[60 OK OK [{}]]", key_of(3))),
        ("DBSIZE", "1"),
    ]);
}

#[test]
fn clients_see_database_0_only() {
    let site = Site::start(&words("1"));
    Cluster::new(&[&site]);
    let (mut client, mut monitor) = (site.client(), site.client());
    monitor.ok(&["MONITOR"]);
    client.expect(&[
        ("RPUSH {a} 1 2", "2"),
        ("CONFIG GET databases", "[databases 1]"),
        ("SELECT 0", "OK"),
        ("SELECT 1", "ERR SELECT is not allowed in cluster mode"),
        ("MOVE {a} 1", "ERR MOVE is not allowed in cluster mode"),
        ("SWAPDB 0 1", "ERR SWAPDB is not allowed in cluster mode"),
        ("COPY {a} {a}b DB 3", "ERR DB index is out of range"),
        ("COPY {a} {a}b DB 0", "1"),
        ("MSET {a}w1 9 {a}w2 8", "OK"),
        ("SORT {a} BY {a}w* GET # GET {a}w*", "[2 8 1 9]"),
        ("MULTI", "OK"),
        ("SELECT 0", "QUEUED"),
        ("COPY {a} {a}c DB 0", "QUEUED"),
        ("EXEC", "[OK 1]"),
        ("LLEN {a}c", "2"),
    ]);
    assert!(client.line("CLIENT INFO").contains(" db=0 "));
    assert!(client.line("DEBUG OBJECT {a}").starts_with("bytes:"));
    assert!(monitor.next_line().contains(" [0 127.0.0.1:"));
    for (line, part) in [
        ("SORT {a} BY w*", "BY option of SORT denied"),
        ("SORT {a} GET *{a}", "GET option of SORT denied"),
        ("SORT {a} GET {b}*", "GET option of SORT denied"),
        ("PSYNC ? -1", "no feed"),
        ("SYNC", "no feed"),
        (
            &format!("TANDEM IMPORT 127.0.0.1 {} REPLACE", site.port),
            "cannot import",
        ),
    ] {
        let refusal = client.line(line);
        assert!(refusal.contains(part), "{line}: {refusal}");
    }
}

#[test]
fn a_script_stays_in_one_slot() {
    let (_cluster, [one, two]) = two_shards();
    let (mut client, [a, foreign, b]) = (one.client(), [0, 1, 2].map(key_of));
    let set = "for _, key in ipairs(ARGV) do redis.call('select', 0) redis.call('set', key, 'x') end return 1";
    let tagged = format!("{{{a}}}2");
    assert_eq!(eval(&mut client, set, &[&a], &[&a, &tagged]), "1");
    assert_eq!(
        eval(&mut client, set, &[&foreign], &[]),
        moved(&foreign, &two)
    );
    assert!(eval(&mut client, set, &[&a], &[&b]).contains("same slot"));
    assert!(eval(&mut client, set, &[], &[&a, &b]).contains("same slot"));
    assert!(eval(&mut client, set, &[], &[&foreign]).contains("non local key"));
    assert_eq!(client.integer(&["DBSIZE"]), 2);
    assert_eq!(eval(&mut client, set, &[], &[&b]), "1");
    assert_eq!(client.text(&["GET", &b]), "x");
    let call = "return redis.call(unpack(ARGV))";
    assert_eq!(eval(&mut client, call, &[&a], &["DBSIZE"]), "3");
    assert!(eval(&mut client, call, &[], &["SELECT", "2"]).contains("not allowed in cluster mode"));
    assert!(
        eval(&mut client, call, &[], &["CLUSTER", "COUNTKEYSINSLOT", "1"]).contains("not allowed")
    );
    assert!(
        eval(&mut client, "#!lua flags=no-cluster\nreturn 1", &[], &[]).contains("'no-cluster'")
    );
    assert!(eval(&mut two.client(), call, &[], &["MEMORY", "STATS"]).contains("keys.count 0"));
}

#[test]
fn a_replica_redirects_all_but_the_reads_of_a_readonly_connection() {
    let primary = Site::start(&words("1"));
    let mut cluster = Cluster::new(&[&primary]);
    primary.client().ok(&["SET", "a", "1"]);
    let replica = replica_of(&primary);
    cluster.map.shards.get_mut(&ShardId(0)).unwrap().replicas = Some(address(replica.port));
    cluster.publish();
    crate::support::converged(&primary, &replica);
    let (mut client, moved) = (replica.client(), moved("a", &primary));
    client.expect(&[
        ("GET a", &moved),
        ("READONLY", "OK"),
        ("GET a", "1"),
        ("SET a 2", &moved),
    ]);
    assert_eq!(
        client.next_reply(),
        None,
        "the primary's address may lead here"
    );
    let mut client = replica.client();
    client.fails_saying(
        &["EVAL", "return redis.call('GET', 'a')", "0"],
        "non local key",
    );
    client.expect(&[("READONLY", "OK"), ("READWRITE", "OK"), ("GET a", &moved)]);
}

#[test]
fn a_replica_redirects_scripts_and_functions_whose_flags_allow_writes() {
    let primary = Site::start(&words("1"));
    Cluster::new(&[&primary]);
    let library = "#!lua name=lib
        redis.register_function('put', function(keys) return redis.call('SET', keys[1], 2) end)
        redis.register_function{
            function_name = 'get', flags = {'no-writes'}, callback = function(keys) return redis.call('GET', keys[1]) end
        }";
    primary.client().text(&["FUNCTION", "LOAD", library]);
    primary.client().ok(&["SET", "a", "1"]);
    let (replica, moved) = (replica_of(&primary), moved("a", &primary));
    crate::support::converged(&primary, &replica);
    let reader = || {
        let mut client = replica.client();
        client.ok(&["READONLY"]);
        client
    };
    reader().expect(&[
        ("FCALL get 1 a", "1"),
        ("FCALL_RO get 1 a", "1"),
        ("FCALL other 1 a", "ERR Function not found"),
        ("FCALL put 1 a", &moved),
    ]);
    reader().expect(&[("FCALL_RO put 1 a", &moved)]);
    reader().expect(&[("MULTI", "OK"), ("FCALL put 1 a", &moved)]);
    for (flags, expected) in [
        ("", "1"),
        ("#!lua flags=no-writes\n", "1"),
        ("#!lua\n", &moved),
    ] {
        let script = format!("{flags}return redis.call('GET', KEYS[1])");
        assert_eq!(eval(&mut reader(), &script, &["a"], &[]), expected);
        let digest = reader().text(&["SCRIPT", "LOAD", &script]);
        assert_eq!(reader().line(&format!("EVALSHA {digest} 1 a")), expected);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_shard_refuses_to_follow_a_redis_and_stays_a_primary() {
    let (site, redis) = (Site::start(&words("1")), Redis::start_with(&[]));
    Cluster::new(&[&site]);
    let (mut client, follow) = (site.client(), format!("REPLICAOF 127.0.0.1 {}", redis.port));
    let refusal = client.line(&follow);
    assert!(
        refusal.starts_with("ERR a shard cannot import"),
        "{refusal}"
    );
    client.expect(&[("MULTI", "OK"), (&follow, "QUEUED")]);
    let refusal = client.line("EXEC");
    assert!(refusal.contains("outside of a transaction"), "{refusal}");
    client.ok(&["SET", "a", "1"]);
}

#[test]
fn a_scan_misses_a_partition_that_moves_to_a_shard_that_it_has_passed() {
    let (mut cluster, sites) = two_shards();
    let mut keys = [0, 1, 2, 3].map(key_of);
    for (site, key) in sites.iter().cycle().zip(&keys) {
        site.client().ok(&["SET", key, "1"]);
    }
    let [mut first, mut second] = sites.each_ref().map(Site::client);
    let mut found = scan(|args| first.call(args));
    cluster.relocate(3, ShardId(0));
    found.extend(scan(|args| second.call(args)));
    found.sort();
    keys[..3].sort();
    assert_eq!(found, keys[..3]);
}
