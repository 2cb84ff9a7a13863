//! A cache: `maxmemory-policy` and `maxdata`.

use super::support::{Client, Site, converged, pair, primary_with_replica, until};
use std::ops::Range;
use tandem_proto::StoredDatabase;
use tandem_proto::value::Value;

const BOUND: u64 = 1 << 20;
/// Number of keys from `fill` that fit within the bound, roughly.
const FITTING: i64 = 950;

fn policy(name: &str) -> [&str; 4] {
    ["--maxmemory-policy", name, "--maxdata", "1mb"]
}

fn fill(client: &mut Client, prefix: &str, range: Range<u32>, options: &[&str]) {
    let value = "v".repeat(1_000);
    for n in range {
        client.ok(&[&["SET", &format!("{prefix}{n}"), &value], options].concat());
    }
}

fn kept(client: &mut Client, prefix: &str, range: Range<u32>) -> i64 {
    let exists = |n| client.integer(&["EXISTS", &format!("{prefix}{n}")]);
    range.map(exists).sum()
}

fn wait_for_index(site: &Site, bytes: u64) {
    until("the keys are indexed", || {
        site.number("memory", "used_data") >= bytes
    });
}

fn wait_for_bound(site: &Site) {
    until("the data is within its bound", || {
        let keys = site.client().integer(&["DBSIZE"]);
        keys <= FITTING + 30 && site.number("memory", "used_data") <= BOUND
    });
}

/// Waits until all keys so far are older than the next use.
fn let_age(client: &mut Client, key: &str) {
    until("the key has aged", || {
        client.integer(&["OBJECT", "IDLETIME", key]) >= 1
    });
}

#[test]
fn keys_in_use_stay_and_a_replica_agrees() {
    for name in ["allkeys-lru", "allkeys-lfu"] {
        let (primary, replica) = primary_with_replica(&policy(name));
        let mut client = primary.client();
        fill(&mut client, "hot", 0..50, &[]);
        wait_for_index(&primary, 50_000);
        for round in 0..20 {
            for n in 0..50 {
                assert_ne!(
                    client.call(&["GET", &format!("hot{n}")]),
                    Value::Null,
                    "{name}"
                );
            }
            fill(&mut client, "cold", round * 100..(round + 1) * 100, &[]);
            wait_for_bound(&primary);
        }
        converged(&primary, &replica);
        let keys = client.integer(&["DBSIZE"]);
        assert!(keys > FITTING - 50, "{name} keeps only {keys} keys");
        until("every eviction is counted", || {
            let evicted = primary.number("stats", "evicted_keys") as i64;
            evicted == 2_050 - client.integer(&["DBSIZE"])
        });
        assert_eq!(replica.number("stats", "evicted_keys"), 0);
    }
}

#[test]
fn volatile_policies_never_evict_a_key_without_an_expiry() {
    for name in ["lru", "lrm", "lfu", "random", "ttl"] {
        let site = Site::start(&policy(&format!("volatile-{name}")));
        let mut client = site.client();
        fill(&mut client, "lasting", 0..500, &["EX", "100"]);
        for n in 0..500 {
            assert_eq!(client.integer(&["PERSIST", &format!("lasting{n}")]), 1);
        }
        fill(&mut client, "late", 0..100, &["EX", "9000"]);
        fill(&mut client, "soon", 0..700, &["EX", "1000"]);
        wait_for_bound(&site);
        assert_eq!(kept(&mut client, "lasting", 0..500), 500, "{name}");
        assert!(name != "ttl" || kept(&mut client, "late", 0..100) == 100);
    }
}

#[test]
fn a_full_cache_without_candidates_only_accepts_removals() {
    for name in ["noeviction", "volatile-lru"] {
        let site = Site::start(&policy(name));
        let mut client = site.client();
        client.ok(&["SET", "large", &"v".repeat(2 << 20)]);
        let is_refused = |client: &mut Client, words: &[&str]| {
            let reply = client.call(words);
            reply.as_error().is_some_and(|text| text.contains("OOM "))
        };
        until("it is full", || is_refused(&mut client, &["SET", "k", "v"]));
        let script = |head| format!("{head}return redis.call('SET', 'k', 'v')");
        assert!(is_refused(&mut client, &["EVAL", &script(""), "0"]));
        assert!(is_refused(&mut client, &["EVAL", &script("#!lua\n"), "0"]));
        client.ok(&["EVAL", &script("#!lua flags=allow-oom\n"), "0"]);
        assert_eq!(client.integer(&["DEL", "large"]), 1);
        client.ok(&["SET", "k", "v"]);
    }
}

#[test]
fn keys_on_disk_and_large_collections_are_evicted_after_a_restart() {
    let mut site = Site::start(&[]);
    let mut client = site.client();
    fill(&mut client, "k", 0..1_500, &[]);
    client.ok(&["SELECT", "3"]);
    for n in 0..2_000 {
        client.integer(&["HSET", "large", &format!("f{n}"), &"v".repeat(1_000)]);
    }
    client.ok(&["DEBUG", "CHECKPOINT"]);
    site.configure(&["--maxmemory-policy", "allkeys-random", "--maxdata", "100mb"]);
    site.restart();
    wait_for_index(&site, 3_300_000);
    let mut listener = site.client();
    listener.ok(&["CONFIG", "SET", "notify-keyspace-events", "Ee"]);
    listener.call(&["SUBSCRIBE", "__keyevent@3__:evicted"]);
    site.client().ok(&["CONFIG", "SET", "maxdata", "1mb"]);
    assert!(listener.next_line().contains("large"));
    wait_for_bound(&site);
    site.client().ok(&["FLUSHALL"]);
    until("nothing counts", || site.number("memory", "used_data") == 0);
}

#[test]
fn two_masters_evict_once_and_keep_what_the_other_reads() {
    let (one, two) = pair(&policy("allkeys-lru"));
    let (mut writer, mut reader) = (one.client(), two.client());
    fill(&mut writer, "hot", 0..50, &[]);
    fill(&mut writer, "cold", 0..800, &[]);
    converged(&one, &two);
    wait_for_index(&one, 900_000);
    wait_for_index(&two, 900_000);
    let_age(&mut writer, "cold799");
    for n in 0..50 {
        let key = format!("hot{n}");
        until("the other master knows of the read", || {
            reader.call(&["GET", &key]);
            writer.integer(&["OBJECT", "IDLETIME", &key]) == 0
        });
    }
    for round in 0..12 {
        fill(&mut reader, "new", round * 40..(round + 1) * 40, &[]);
        converged(&one, &two);
        wait_for_bound(&one);
    }
    converged(&one, &two);
    assert_eq!(kept(&mut reader, "hot", 0..50), 50);
    assert!(reader.integer(&["DBSIZE"]) > FITTING - 50);
    assert_eq!(two.number("stats", "evicted_keys"), 0);
}

#[test]
fn the_second_master_evicts_while_the_first_is_away() {
    let (mut one, two) = pair(&policy("allkeys-lru"));
    one.end();
    let mut client = two.client();
    fill(&mut client, "k", 0..1_500, &[]);
    until("it evicts", || {
        client.integer(&["DBSIZE"]) < FITTING * 9 / 8
    });
}

#[test]
fn object_shows_uses_but_is_not_one() {
    let site = Site::start(&policy("allkeys-lru"));
    let mut client = site.client();
    client.ok(&["SET", "k", "v"]);
    let_age(&mut client, "k");
    client.ok(&["CLIENT", "NO-TOUCH", "ON"]);
    client.call(&["GET", "k"]);
    assert!(client.integer(&["OBJECT", "IDLETIME", "k"]) >= 1);
    client.ok(&["CLIENT", "NO-TOUCH", "OFF"]);
    client.ok(&[
        "CONFIG",
        "SET",
        "maxmemory-policy",
        "allkeys-lfu",
        "lfu-decay-time",
        "0",
    ]);
    assert_eq!(client.integer(&["OBJECT", "FREQ", "k"]), 5);
    let script = "redis.call('GET', KEYS[1]) return redis.call('OBJECT', 'FREQ', KEYS[1])";
    assert_eq!(client.integer(&["EVAL", script, "1", "k"]), 6);
    client.fails_saying(&["OBJECT", "IDLETIME", "k"], "LFU");
    assert_eq!(client.call(&["OBJECT", "FREQ", "none"]), Value::Null);
}

#[test]
fn restore_sets_the_use_that_the_policy_counts() {
    let site = Site::start(&policy("allkeys-lru"));
    let mut client = site.client();
    client.ok(&["SET", "k", "v"]);
    wait_for_index(&site, 1);
    let Value::Bulk(dump) = client.call(&["DUMP", "k"]) else {
        panic!("no dump");
    };
    let restore = |client: &mut Client, rest: &str| {
        let mut words: Vec<&[u8]> = vec![b"RESTORE", b"k", b"0", &dump];
        words.extend(rest.split(' ').map(str::as_bytes));
        client.call(&words);
    };
    let idle = |client: &mut Client| client.integer(&["OBJECT", "IDLETIME", "k"]) / 100;
    restore(&mut client, "IDLETIME 1000");
    assert_eq!(idle(&mut client), 0, "the key exists, so RESTORE failed");
    restore(&mut client, "IDLETIME 1000 REPLACE");
    assert_eq!(idle(&mut client), 10);
    client.ok(&["MULTI"]);
    restore(&mut client, "REPLACE IDLETIME 5000");
    client.call(&["EXEC"]);
    assert_eq!(idle(&mut client), 50);
    client.expect(&[("CONFIG SET maxmemory-policy allkeys-lfu", "OK")]);
    restore(&mut client, "REPLACE FREQ 100");
    assert_eq!(client.integer(&["OBJECT", "FREQ", "k"]), 100);
    restore(&mut client, "REPLACE IDLETIME 60000");
    assert!(client.integer(&["OBJECT", "FREQ", "k"]) >= 100);
}

#[test]
fn data_of_a_release_without_eviction_is_kept_until_maxdata_is_set() {
    let mut site = Site::start(&[]);
    fill(&mut site.client(), "k", 0..3_000, &[]);
    site.end();
    let file = site
        .directory()
        .join(tandem_config::deployment::IDENTITY_FILE);
    let mut identity: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    identity
        .as_object_mut()
        .unwrap()
        .remove("may_evict")
        .unwrap();
    std::fs::write(&file, identity.to_string()).unwrap();
    site.configure(&["--maxmemory-policy", "allkeys-lru", "--maxmemory", "2mb"]);
    site.begin();
    let mut replica = Site::start(&["--maxmemory-policy", "allkeys-lru", "--maxmemory", "2mb"]);
    replica.follow(&site);
    let file = replica
        .directory()
        .join(tandem_config::deployment::IDENTITY_FILE);
    until("an instance that started empty keeps the data, too", || {
        let identity: serde_json::Value =
            serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
        identity["may_evict"] == false
    });
    replica.end();
    assert_eq!(site.client().integer(&["DBSIZE"]), 3_000);
    site.client().ok(&["CONFIG", "SET", "maxdata", "1mb"]);
    wait_for_bound(&site);
}

#[test]
fn one_large_element_does_not_inflate_a_collection() {
    let mut site = Site::start(&["--maxmemory-policy", "allkeys-lru", "--maxdata", "10mb"]);
    let mut client = site.client();
    client.integer(&["RPUSH", "list", &"v".repeat(100_000)]);
    for _ in 0..30 {
        client.integer(&[&["RPUSH", "list"], &["small"; 1_000][..]].concat());
    }
    let whole = client.integer(&["MEMORY", "USAGE", "list"]);
    client.ok(&["DEBUG", "CHECKPOINT"]);
    site.restart();
    let estimate = site.client().integer(&["MEMORY", "USAGE", "list"]);
    assert!(
        (whole / 2..whole * 2).contains(&estimate),
        "{estimate} of {whole}"
    );
    wait_for_index(&site, estimate as u64 / 2);
    assert_eq!(site.client().integer(&["LLEN", "list"]), 30_001);
}

#[test]
fn expired_keys_that_wait_for_a_master_do_not_count() {
    let (one, mut two) = pair(&policy("allkeys-lru"));
    let mut client = one.client();
    fill(&mut client, "k", 0..500, &[]);
    converged(&one, &two);
    wait_for_index(&one, 500_000);
    two.end();
    for n in 0..500 {
        client.integer(&["PEXPIRE", &format!("k{n}"), "50"]);
    }
    until("nothing counts", || one.number("memory", "used_data") == 0);
}

#[test]
#[ignore = "long"]
fn a_returning_master_catches_up_before_it_evicts() {
    let (mut one, two) = pair(&policy("allkeys-lru"));
    let mut client = two.client();
    client.ok(&["SELECT", "1"]);
    fill(&mut client, "old", 0..900, &[]);
    converged(&one, &two);
    one.end();
    for _ in 0..15 {
        fill(&mut client, "old", 0..900, &[]);
    }
    client.ok(&["FLUSHDB"]);
    client.ok(&["SELECT", "0"]);
    fill(&mut client, "new", 0..900, &[]);
    one.begin();
    converged(&one, &two);
    assert_eq!(client.integer(&["DBSIZE"]), 900);
}

#[test]
fn a_quota_limits_bytes_but_not_keys() {
    // A cache with this budget keeps 32,768 keys.
    let mut site = Site::start(&["--maxmemory", "4mb", "--maxdata", "1gb"]);
    let keys = |batch: u32| (0..1_000).map(move |n| format!("{batch}:{n}"));
    let mut client = site.client();
    for batch in 0..40 {
        let mut words = vec!["MSET".to_owned()];
        words.extend(keys(batch).flat_map(|key| [key, "v".to_owned()]));
        client.ok(&words);
    }
    until("the data is measured by a sample", || {
        let totals = site.database(StoredDatabase(0)).cells.usage.totals();
        totals.keys <= 32_768 && totals.bytes > 3_000_000
    });
    client.ok(&["SET", "k", "v"]);
    client.ok(&["SAVE"]);
    site.configure(&["--maxdata", "3000000"]);
    site.restart();
    assert!(site.database(StoredDatabase(0)).cells.usage.totals().bytes > 3_000_000);
    let mut client = site.client();
    until("it is full", || client.line("SET k v").contains("OOM "));
    for batch in 0..20 {
        let mut words = vec!["DEL".to_owned()];
        words.extend(keys(batch));
        assert_eq!(client.integer(&words), 1_000);
    }
    client.ok(&["SET", "k", "v"]);
}

fn wait_for_policy(site: &Site, state: &str) {
    (site.client()).wait_for_info("memory", "maxmemory_policy_state", state);
}

#[test]
fn a_policy_deletes_nothing_of_data_beyond_maxmemory_until_maxdata_is_set() {
    let mut site = Site::start(&["--maxmemory", "2mb"]);
    fill(&mut site.client(), "k", 0..3_000, &[]);
    (site.client()).ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    wait_for_policy(&site, "held");
    site.configure(&["--maxmemory", "1mb", "--maxmemory-policy", "allkeys-lru"]);
    site.restart();
    wait_for_policy(&site, "held");
    let mut client = site.client();
    client.ok(&["CONFIG", "SET", "maxdata", "100mb"]);
    wait_for_policy(&site, "active");
    client.ok(&["CONFIG", "SET", "maxdata", "0"]);
    wait_for_policy(&site, "held");
    assert_eq!(client.integer(&["DBSIZE"]), 3_000);
    client.ok(&["CONFIG", "SET", "maxdata", "1mb"]);
    wait_for_bound(&site);
}

#[test]
fn a_first_maxmemory_after_the_policy_deletes_nothing() {
    let site = Site::start(&[]);
    fill(&mut site.client(), "k", 0..3_000, &[]);
    (site.client()).ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    wait_for_policy(&site, "active");
    site.client().ok(&["CONFIG", "SET", "maxmemory", "2mb"]);
    wait_for_policy(&site, "held");
    assert_eq!(site.client().integer(&["DBSIZE"]), 3_000);
}

#[test]
fn a_cache_evicts_when_maxmemory_is_lowered_also_at_a_restart() {
    let mut site = Site::start(&["--maxmemory", "8mb"]);
    fill(&mut site.client(), "k", 0..3_000, &[]);
    (site.client()).ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    wait_for_policy(&site, "active");
    site.client().ok(&["CONFIG", "SET", "maxmemory", "2mb"]);
    until("it evicts", || site.client().integer(&["DBSIZE"]) < 2_000);
    site.configure(&["--maxmemory", "1mb", "--maxmemory-policy", "allkeys-lru"]);
    site.restart();
    wait_for_bound(&site);
}

#[test]
fn a_lower_budget_deletes_no_keys_within_maxdata() {
    let site = Site::start(&["--maxmemory-policy", "allkeys-lru", "--maxdata", "1gb"]);
    let mut client = site.client();
    let pairs = (0..12_000).flat_map(|n| [format!("k{n}"), "v".to_owned()]);
    client.ok(&["MSET".to_owned()]
        .into_iter()
        .chain(pairs)
        .collect::<Vec<_>>());
    wait_for_policy(&site, "active");
    // A cache with this budget keeps 8,192 keys.
    client.ok(&["CONFIG", "SET", "maxmemory", "1mb"]);
    wait_for_policy(&site, "held");
    assert_eq!(client.integer(&["DBSIZE"]), 12_000);
}

#[test]
fn a_promoted_replica_does_not_evict_what_its_primary_has_kept() {
    let primary = Site::start(&[]);
    let replica =
        primary.start_replica(&["--maxmemory", "1mb", "--maxmemory-policy", "allkeys-lru"]);
    fill(&mut primary.client(), "k", 0..3_000, &[]);
    converged(&primary, &replica);
    wait_for_policy(&replica, "held");
    let mut client = replica.client();
    client.ok(&["REPLICAOF", "NO", "ONE"]);
    wait_for_policy(&replica, "held");
    assert_eq!(client.integer(&["DBSIZE"]), 3_000);
    client.ok(&["FLUSHALL"]);
    wait_for_policy(&replica, "active");
}
