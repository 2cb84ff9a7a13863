//! A command on many large keys on disk loads only what it needs, or is refused.

use super::counting::Account;
use crate::support::{Client, Site, pair, until};
use tandem_proto::value::{Value, encode_command};
use tandem_support::child::isolated;

const MIB: usize = 1 << 20;
const BUDGET: [&str; 2] = ["--maxmemory", "16mb"];
/// Number of keys, which take 150 MB together.
const KEYS: usize = 300;
/// What a command may load with this budget.
const LOAD_BYTES_MAX: usize = 64 * MIB;

fn keys() -> impl Iterator<Item = String> {
    (0..KEYS).map(|n| format!("page:{n}"))
}

fn with_keys(head: &[&str]) -> Vec<String> {
    head.iter().map(|&it| it.to_owned()).chain(keys()).collect()
}

fn fill(client: &mut Client) {
    for key in keys() {
        client.integer(&["SETRANGE", &key, "500000", "x"]);
    }
    client.ok(&["DEBUG", "CHECKPOINT"]);
}

fn assert_peak_below(account: &mut Account, bytes: usize, what: &str) {
    assert!(account.peak() < bytes, "{what}: {} bytes", account.peak());
    account.begin();
}

#[test]
#[ignore = "long"]
fn keys_are_counted_watched_and_removed_without_their_values() {
    isolated(|| {
        let site = Site::start(&BUDGET);
        let mut client = site.client();
        fill(&mut client);
        let mut account = Account::open();
        for name in ["EXISTS", "TOUCH"] {
            assert_eq!(client.integer(&with_keys(&[name])), KEYS as i64);
            assert_peak_below(&mut account, 32 * MIB, name);
        }
        let each = keys().flat_map(|key| encode_command(["STRLEN", &key]));
        client.send(&each.collect::<Vec<u8>>());
        keys().for_each(|_| assert_eq!(client.reply(), Value::Integer(500_001)));
        assert_peak_below(&mut account, 32 * MIB, "a pipeline");

        client.ok(&with_keys(&["WATCH"]));
        client.ok(&["MULTI"]);
        keys().for_each(|key| drop(client.call(&["SET", &key, "short"])));
        let replies = client.call(&["EXEC"]);
        assert_eq!(replies.as_elements().map(<[Value]>::len), Some(KEYS));
        assert_peak_below(&mut account, 32 * MIB, "a transaction");
        assert_eq!(client.text(&["GET", "page:7"]), "short");

        fill(&mut client);
        account.begin();
        let script = "return redis.call('UNLINK', unpack(ARGV))";
        let removed = client.integer(&with_keys(&["EVAL", script, "0"]));
        assert_eq!((removed, client.integer(&["DBSIZE"])), (KEYS as i64, 0));
        assert_peak_below(&mut account, 32 * MIB, "a script");
    });
}

#[test]
#[ignore = "long"]
fn another_master_applies_a_removal_without_the_values() {
    isolated(|| {
        let (one, two) = pair(&BUDGET);
        let (mut client, mut other) = (one.client(), two.client());
        fill(&mut client);
        until("both have all", || {
            other.integer(&["DBSIZE"]) == KEYS as i64
        });
        other.ok(&["DEBUG", "CHECKPOINT"]);
        let mut account = Account::open();
        assert_eq!(client.integer(&with_keys(&["DEL"])), KEYS as i64);
        until("both have none", || other.integer(&["DBSIZE"]) == 0);
        assert_peak_below(&mut account, 48 * MIB, "DEL");
    });
}

#[test]
#[ignore = "long"]
fn commands_that_need_too_many_values_are_refused_and_write_nothing() {
    isolated(|| {
        let site = Site::start(&BUDGET);
        let mut client = site.client();
        fill(&mut client);
        client.integer(&with_keys(&["RPUSH", "names"]));
        let mut account = Account::open();
        let script = "redis.call('SET', 'target', 1) \
                      for _, key in ipairs(ARGV) do redis.call('STRLEN', key) end";
        for words in [
            with_keys(&["BITOP", "OR", "target"]),
            with_keys(&["EVAL", script, "0"]),
            ["SORT", "names", "BY", "*", "ALPHA", "STORE", "target"]
                .map(String::from)
                .into(),
        ] {
            client.fails_saying(&words, "name fewer keys");
            assert_eq!(client.integer(&["EXISTS", "target"]), 0);
            // `SORT` copies what it has loaded.
            assert_peak_below(&mut account, 2 * LOAD_BYTES_MAX + 32 * MIB, &words[0]);
        }
        client.fails_saying(&with_keys(&["MGET"]), "name fewer keys");
        let values = client.call(&with_keys(&["MGET"])[..=40]);
        let lengths = (values.as_elements().unwrap().iter()).map(|it| it.as_bytes().unwrap().len());
        assert_eq!(lengths.collect::<Vec<_>>(), [500_001; 40]);
    });
}

#[test]
#[ignore = "long"]
fn the_leaves_of_collections_count_towards_the_limit() {
    let mut site = Site::start(&BUDGET);
    let mut client = site.client();
    let members: Vec<String> = (0..60).map(|n| format!("{n:05000}")).collect();
    for key in keys() {
        client.integer(&[&["SADD".to_owned(), key], &members[..]].concat());
    }
    client.ok(&["DEBUG", "CHECKPOINT"]);
    site.restart();
    let mut client = site.client();
    let union = with_keys(&["SUNIONSTORE", "target"]);
    client.fails_saying(&union, "name fewer keys");
    assert_eq!(client.integer(&["EXISTS", "target"]), 0);
    assert_eq!(client.integer(&union[..30]), 60);
    assert_eq!(client.integer(&with_keys(&["DEL"])), KEYS as i64);
}

#[test]
fn keys_that_were_left_on_disk_behave_like_loaded_ones() {
    let long = "v".repeat(2_000);
    let writes = [
        format!("SET string {long} EXAT 4000000000"),
        format!("HSET hash f {long}"),
        format!("RPUSH list {long} b"),
        format!("SADD set {long}"),
        format!("ZADD zset 1 {long}"),
        format!("XADD stream 1-1 f {long}"),
        format!("JSON.SET json $ [1,\"{long}\"]"),
        "BF.ADD bloom item".to_owned(),
        format!("SET expired {long} PX 1"),
    ];
    let names: Vec<&str> = writes
        .iter()
        .filter_map(|it| it.split(' ').nth(1))
        .collect();
    let replies = [false, true].map(|is_on_disk| {
        let mut site = Site::start(&[]);
        let mut client = site.client();
        client.ok(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]);
        // The first key of the transaction takes all that is loaded in advance.
        client.integer(&["SETRANGE", "a", "5000000", "x"]);
        for write in &writes {
            let words: Vec<&str> = write.split(' ').collect();
            assert_eq!(client.call(&words).as_error(), None, "{}", words[0]);
        }
        until("it has expired", || {
            client.integer(&["EXISTS", "expired"]) == 0
        });
        if is_on_disk {
            client.ok(&["DEBUG", "CHECKPOINT"]);
            site.restart();
            client = site.client();
        }
        client.ok(&["MULTI"]);
        client.call(&["EXISTS", "a"]);
        for name in &names {
            for command in ["TYPE", "EXPIRETIME", "EXISTS"] {
                client.call(&[command, name]);
            }
        }
        for line in [
            "EXISTS string",
            "GET string",
            "SET hash 1",
            "APPEND hash 2",
            "TYPE list",
            "LPOP list",
        ] {
            client.call_line(line);
        }
        client.call(&[&["DEL"], &names[2..]].concat());
        client.call_line("RPUSH set new");
        let executed = client.call(&["EXEC"]);
        site.restart();
        let mut client = site.client();
        let after = [
            "EXISTS a string hash list set zset stream json bloom",
            "GET hash",
            "LRANGE set 0 -1",
            "STRLEN string",
        ];
        (executed, after.map(|line| client.line(line)))
    });
    assert_eq!(replies[0], replies[1]);
    assert_eq!(replies[1].1[0], "4");
}
