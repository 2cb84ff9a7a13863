//! Imports of append-only files: written by hand for the edge cases, and by real servers.

use super::scripted::{SNAPSHOT, encode};
use super::{Source, import_file};
use crate::support::Site;
use tandem_support::reference::Redis;
use tempfile::TempDir;

/// Acknowledges the pending ids of deleted entries, which an import of a file drops.
const ACKNOWLEDGE_DELETED: &str = "
    redis.call('SELECT', 0)
    for _, row in ipairs(redis.call('XPENDING', 'stream700', 'group', '-', '+', 9999)) do
        if #redis.call('XRANGE', 'stream700', row[1], row[1]) == 0 then
            redis.call('XACK', 'stream700', 'group', row[1])
        end
    end
    return 1";

type Files<'f> = &'f [(&'f str, &'f [u8])];

fn directory_with(files: Files<'_>) -> TempDir {
    let directory = TempDir::new().expect("a directory");
    for (name, bytes) in files {
        std::fs::write(directory.path().join(name), bytes).expect("a file");
    }
    directory
}

fn import_bytes(bytes: &[u8], site: &Site) -> Result<u64, String> {
    let directory = directory_with(&[("appendonly.aof", bytes)]);
    import_file(&directory.path().join("appendonly.aof"), site)
}

#[test]
fn a_key_in_a_file_expires_only_at_its_last_time() {
    let commands = encode(&[
        "PERSIST session",
        "SET extended 1 PXAT 1000",
        "INCR extended",
        "PEXPIREAT extended 9000000000123",
        "RPUSH gone a",
        "PEXPIREAT gone 1000",
        "RPUSH gone b",
        "HSET hash a 1 b 2 c 3 d 4",
        "HPEXPIREAT hash 1000 FIELDS 2 b c",
        "HINCRBY hash c 1",
        "HPEXPIREAT hash 9000000000456 FIELDS 1 c",
    ]);
    let site = Site::start(&[]);
    assert_eq!(import_bytes(&[SNAPSHOT, &commands].concat(), &site), Ok(3));
    site.client().expect(&[
        ("MGET session extended", "[v 2]"),
        ("TTL session", "-1"),
        ("PEXPIRETIME extended", "9000000000123"),
        ("EXISTS gone", "0"),
        ("HGETALL hash", "[a 1 c 4 d 4]"),
        ("HPEXPIRETIME hash FIELDS 2 a c", "[-1 9000000000456]"),
    ]);
}

#[test]
fn a_file_can_be_repeated_and_leaves_other_keys_alone() {
    let early = encode(&["SET early 1", "FLUSHALL", "SELECT 1", "INCR n"]);
    let late = encode(&["MULTI", "RPUSH list a", "INCR n", "EXEC", "SWAPDB 0 1"]);
    let last = encode(&["SET flushed 1", "FLUSHDB", "SET k v", "DEL own"]);
    let bytes = [&early[..], b"#TS:1700000000\r\n", &late, &last].concat();
    let site = Site::start(&[]);
    let mut client = site.client();
    client.ok(&["MSET", "own", "1", "n", "7"]);
    for _ in 0..2 {
        assert_eq!(import_bytes(&bytes, &site), Ok(3));
        client.expect(&[
            ("MGET own n", "[1 2]"),
            ("LRANGE list 0 -1", "[a]"),
            ("DBSIZE", "3"),
            ("SELECT 1", "OK"),
            ("KEYS *", "[k]"),
            ("SELECT 0", "OK"),
        ]);
    }
}

#[test]
fn a_manifest_gives_the_order_of_the_files() {
    let manifest = b"# comment\r\n\
        file \"my data.1.incr.aof\" seq 1 type h\n\
        file \"my data.2.incr.aof\" seq 2 type i startoffset 7 endoffset 9\n\
        type b seq 2 file \"my\\x20data.2.base.aof\"\n\
        file \"my data.3.incr.aof\" seq 3 type i\n";
    let directory = directory_with(&[
        ("my data.manifest", manifest),
        ("temp-my data.manifest", b"file"),
        ("my data.1.incr.aof", &encode(&["RPUSH l history"])),
        ("my data.2.base.aof", &encode(&["RPUSH l a", "SELECT 1"])),
        ("my data.2.incr.aof", &encode(&["RPUSH l b"])),
        ("my data.3.incr.aof", &encode(&["RPUSH l c"])),
        ("my data.4.incr.aof", b""),
    ]);
    let site = Site::start(&[]);
    for name in ["", "my data.manifest"] {
        assert_eq!(import_file(&directory.path().join(name), &site), Ok(1));
        assert_eq!(site.client().line("LRANGE l 0 -1"), "[a b c]");
    }
    let part = import_file(&directory.path().join("my data.3.incr.aof"), &site);
    assert!(part.unwrap_err().contains("import its directory"));
}

#[test]
fn a_damaged_file_changes_nothing() {
    let set = encode(&["SET k v"]);
    let after_set = |bytes: &[u8]| [&set, bytes].concat();
    let member_expiry = b"REDIS0009\x02\x01s\x01\x01m\xfa\x13keydb-subexpire-key\x01m";
    let cases = [
        (Vec::new(), "is empty"),
        (b"\x1f\x8b".to_vec(), "neither an RDB nor"),
        (SNAPSHOT[..20].to_vec(), "cut off"),
        (
            member_expiry.to_vec(),
            "`s` in database 0: it has members that expire by KeyDB's EXPIREMEMBER",
        ),
        (after_set(&set[..26]), "cut off in the command at byte 27"),
        (after_set(b"#TS:17"), "cut off in the command at byte 27"),
        (after_set(b"\0\0\0"), "damaged at byte 27"),
        (after_set(b"*0\r\n"), "damaged at byte 27"),
        ([&set[..24], b"\0\0\0"].concat(), "damaged at byte 0"),
        (encode(&["MULTI", "SET k v"]), "transaction at byte 0"),
        (after_set(&encode(&["EXEC"])), "do not match at byte 27"),
        (after_set(&encode(&["EVAL x 0"])), "`EVAL` cannot be"),
        (after_set(&encode(&["LPUSH k v"])), "WRONGTYPE"),
    ];
    let site = Site::start(&[]);
    for (bytes, expected) in cases {
        let error = import_bytes(&bytes, &site).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(site.client().integer(&["DBSIZE"]), 0);
}

#[test]
fn a_damaged_directory_changes_nothing() {
    let cases = [
        ("", "lists no data"),
        ("file a.1.incr.aof seq 2 ty", "one `type`"),
        ("file \"a seq 2 type i", "quotes"),
        ("file ../a seq 2 type i", "is a path"),
        ("file a.rdb seq 1 type b", "newer than the manifest"),
        ("file b seq 2 type i", "failed to open"),
        ("file a seq 1 type b\nfile b seq 2 type b", "second base"),
        ("file a seq 2 type i\nfile b seq 1 type i", "not ascend"),
        (
            "file a.rdb seq 1 type b\nfile a.1.incr.aof seq 1 type i",
            "does not begin like an RDB file",
        ),
    ];
    let site = Site::start(&[]);
    for (manifest, expected) in cases {
        let directory = directory_with(&[
            ("a.manifest", manifest.as_bytes()),
            ("a.rdb", b""),
            ("a.1.incr.aof", &encode(&["SET k v"])),
        ]);
        let error = import_file(directory.path(), &site).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(site.client().integer(&["DBSIZE"]), 0);
}

/// Imports the directory of a server before a rewrite, and after one in each format.
fn assert_directories_are_imported(start: fn(&[&str]) -> Redis) {
    let options = "--appendonly yes --aof-timestamp-enabled yes --appendfilename";
    let options: Vec<&str> = options.split(' ').chain(["my data"]).collect();
    let mut source = Source::start_as(start, &options);
    for (seed, preamble) in [(1, None), (2, Some("yes")), (3, Some("no"))] {
        let client = &mut source.client;
        if let Some(preamble) = preamble {
            client.ok(&["CONFIG", "SET", "aof-use-rdb-preamble", preamble]);
            client.text(&["BGREWRITEAOF"]);
            client.wait_for_info("persistence", "aof_rewrite_in_progress", "0");
        }
        source.write_randomly(seed);
        source.client.integer(&["EVAL", ACKNOWLEDGE_DELETED, "0"]);
        let site = Site::start(&[]);
        import_file(&source.directory.path().join("appendonlydir"), &site).expect("an import");
        source.assert_same(&site);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn the_append_only_directory_of_redis_is_imported() {
    assert_directories_are_imported(Redis::start_with);
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn the_append_only_directories_of_current_servers_are_imported() {
    assert_directories_are_imported(Redis::start_current);
    assert_directories_are_imported(Redis::start_valkey);
}
