//! Objects, caches, checkpoints and compactions together stay within the bound for `maxmemory`, however much is
//! written.

use super::counting::Account;
use crate::support::{Client, Site, pair, until};
use tandem_proto::value::{Value, encode_command};
use tandem_support::child::isolated;

const MIB: usize = 1 << 20;
const MAXMEMORY: usize = 48 * MIB;
/// Limit for the heap, in percent of `maxmemory`. A process may use 1.3 times `maxmemory` plus 32 MB, which is 197 %
/// here and also has to cover the program itself and fragmentation.
const PEAK_MAX: usize = 150;
/// Commands that are sent before their replies are read.
const WINDOW: usize = 100;

/// Runs this many commands in pipelines.
fn run(client: &mut Client, count: usize, command: impl Fn(usize) -> Vec<Vec<u8>>) {
    for begin in (0..count).step_by(WINDOW) {
        let window = begin..(begin + WINDOW).min(count);
        let asked: Vec<u8> = window
            .clone()
            .flat_map(|number| encode_command(command(number)))
            .collect();
        client.send(&asked);
        for number in window {
            let reply = client.reply();
            assert!(!matches!(reply, Value::Error(_)), "{number}: {reply:?}");
        }
    }
}

fn set(number: usize, bytes: usize) -> Vec<Vec<u8>> {
    // Use keys of a realistic length, because the tree's index stores keys of up to 12 bytes differently.
    let key = format!("customer:{number:012}").into_bytes();
    vec![b"SET".to_vec(), key, vec![b'x'; bytes]]
}

/// Asserts that the heap stays within its limit while `count` of these commands run.
fn assert_within_budget(count: usize, command: impl Fn(usize) -> Vec<Vec<u8>>) {
    isolated(|| {
        let mut account = Account::open();
        let site = Site::start(&["--maxmemory", "48mb"]);
        let mut client = site.client();
        account.begin();
        run(&mut client, count, command);
        let peak = account.peak() * 100 / MAXMEMORY;
        assert!(peak < PEAK_MAX, "{peak} % of maxmemory");
    });
}

#[test]
#[ignore = "long"]
fn small_values_stay_within_the_budget() {
    assert_within_budget(400_000, |number| set(number, 100));
}

#[test]
#[ignore = "long"]
fn large_values_stay_within_the_budget() {
    assert_within_budget(20_000, |number| set(number, 10_000));
}

#[test]
#[ignore = "long"]
fn hashes_that_grow_stay_within_the_budget() {
    assert_within_budget(300_000, |number| {
        let key = format!("customer:{:012}", number / 50).into_bytes();
        let field = format!("order:{number}").into_bytes();
        vec![b"HSET".to_vec(), key, field, vec![b'x'; 100]]
    });
}

#[test]
#[ignore = "slow"]
fn a_replica_takes_more_than_the_budget_while_more_is_written() {
    const KEYS: usize = 12_000;
    isolated(|| {
        let mut account = Account::open();
        let (site, replica) = (
            Site::start(&["--maxmemory", "48mb"]),
            Site::start(&["--maxmemory", "48mb"]),
        );
        let (mut client, mut second) = (site.client(), replica.client());
        account.begin();
        run(&mut client, KEYS, |number| set(number, 10_000));
        second.ok(&["REPLICAOF", "127.0.0.1", &site.port_text()]);
        run(&mut client, KEYS, |number| set(KEYS + number, 10_000));
        until("the replica has all", || {
            second.integer(&["DBSIZE"]) == 2 * KEYS as i64
        });
        let peak = account.peak() * 100 / (2 * MAXMEMORY);
        assert!(peak < PEAK_MAX, "{peak} % of maxmemory on both");
    });
}

#[test]
#[ignore = "long"]
fn a_list_beyond_the_budget_is_read_again_searched_and_trimmed_within_it() {
    isolated(|| {
        let mut account = Account::open();
        let mut site = Site::start(&["--maxmemory", "48mb"]);
        run(&mut site.client(), 95_000, |_| {
            vec![b"RPUSH".to_vec(), b"l".to_vec(), vec![b'x'; 1000]]
        });
        account.begin();
        site.restart();
        let mut client = site.client();
        assert_eq!(client.integer(&["LREM", "l", "0", "absent"]), 0);
        assert_eq!(
            client.integer(&["LINSERT", "l", "BEFORE", "absent", "v"]),
            -1
        );
        client.fails_saying(&["MOVE", "l", "1"], "record");
        assert!(matches!(
            client.call(&["SORT", "l", "BY", "nosort", "LIMIT", "0", "1"]),
            Value::Array(_)
        ));
        client.ok(&["LTRIM", "l", "15000", "-1"]);
        let peak = account.peak() * 100 / MAXMEMORY;
        assert!(peak < PEAK_MAX, "{peak} % of maxmemory");
    });
}

#[test]
#[ignore = "long"]
fn a_flush_of_the_other_masters_counters_takes_little_memory_and_serves_reads_meanwhile() {
    const COUNTERS: usize = 40_000;
    isolated(|| {
        let mut account = Account::open();
        let (one, two) = pair(&["--maxmemory", "16mb", "--io-threads", "1"]);
        run(&mut two.client(), COUNTERS, |number| {
            vec![b"INCR".to_vec(), format!("customer:{number:012}").into()]
        });
        let (mut client, mut reader) = (one.client(), one.client());
        until("all have arrived", || {
            reader.integer(&["DBSIZE"]) == COUNTERS as i64
        });
        account.begin();
        client.ask(&["FLUSHDB"]);
        let mut has_read_meanwhile = false;
        until("all are gone", || {
            (0..100).any(|_| {
                let keys = reader.integer(&["DBSIZE"]);
                has_read_meanwhile |= (1..COUNTERS as i64).contains(&keys);
                keys == 0
            })
        });
        assert_eq!(client.next_line(), "OK");
        until("the other master follows", || {
            two.client().integer(&["DBSIZE"]) == 0
        });
        assert!(has_read_meanwhile);
        let peak = account.peak() / MIB;
        assert!(peak < 8, "{peak} MiB more on both");
    });
}

#[test]
fn a_database_with_one_key_takes_little_memory_and_one_descriptor() {
    const DATABASES: usize = 64;
    isolated(|| {
        let descriptors = || std::fs::read_dir("/proc/self/fd").expect("lists").count();
        let mut account = Account::open();
        let (one, two) = pair(&["--databases", "256"]);
        let (mut writer, mut reader) = (one.client(), two.client());
        let before = descriptors();
        account.begin();
        for number in (0..DATABASES).map(|number| number.to_string()) {
            writer.ok(&["SELECT", &number]);
            writer.ok(&["SET", "k", &"v".repeat(10_000)]);
            one.database(number.parse().expect("a number"))
                .sync()
                .expect("syncs");
            reader.ok(&["SELECT", &number]);
            until("it has arrived", || reader.integer(&["EXISTS", "k"]) == 1);
        }
        let each = account.peak() / (2 * DATABASES);
        assert!(each < 100 << 10, "{each} bytes for each");
        // Each sync in progress has a directory open.
        until("only the logs are open", || {
            descriptors() < before + 2 * DATABASES + 16
        });
    });
}
