//! An import source whose output the test scripts.

use super::{import_file, wait_for_state};
use crate::support::{Client, Site, bulk, until};
use std::net::TcpListener;
use tandem_proto::value::{Value, encode_command};

/// A snapshot without a checksum. Its key `session` has expired in 1970.
pub(super) const SNAPSHOT: &[u8] =
    b"REDIS0009\xfc\x01\0\0\0\0\0\0\0\0\x07session\x01v\xff\0\0\0\0\0\0\0\0";

struct Scripted {
    site: Site,
    listener: TcpListener,
    link: Client,
    offset: usize,
}

/// Accepts a replica, and returns its connection and its `PSYNC`.
pub(super) fn accept(listener: &TcpListener) -> (Client, Value) {
    let mut link = Client::accept(listener);
    // The answers are sent first, so that no heartbeat comes between the requests.
    link.send(b"+OK\r\n+OK\r\n-ERR Unrecognized REPLCONF option: version\r\n");
    link.send(b"$25\r\ncmdstat_FT.SEARCH:calls=7\r\n");
    let [_, _, version, _, request] = [(); 5].map(|()| link.reply());
    let announced = ["REPLCONF", "version", "9.0.0"].map(bulk);
    assert_eq!(version, Value::Array(announced.to_vec()));
    (link, request)
}

pub(super) fn encode(lines: &[&str]) -> Vec<u8> {
    let command = |line: &&str| encode_command(line.split(' ').collect::<Vec<_>>());
    lines.iter().flat_map(command).collect()
}

impl Scripted {
    /// Starts an import and sends these bytes, which are a part of [`SNAPSHOT`] or a longer snapshot.
    fn start(sent: &[u8]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener
            .local_addr()
            .expect("an address")
            .port()
            .to_string();
        let site = Site::start(&[]);
        site.client().ok(&["TANDEM", "IMPORT", "127.0.0.1", &port]);
        let (mut link, _) = accept(&listener);
        let size = SNAPSHOT.len().max(sent.len());
        link.send(format!("+FULLRESYNC id 0\r\n\n${size}\r\n").as_bytes());
        link.send(sent);
        Self {
            site,
            listener,
            link,
            offset: 0,
        }
    }

    /// Sends commands and waits until they are applied.
    fn apply(&mut self, lines: &[&str]) {
        let bytes = encode(lines);
        self.link.send(&bytes);
        self.offset += bytes.len();
        let mut client = self.site.client();
        until("the commands are applied", || {
            client.info("replication", "slave_repl_offset") == Some(self.offset.to_string())
        });
    }
}

#[test]
fn a_transaction_that_is_cut_is_applied_once() {
    let mut source = Scripted::start(SNAPSHOT);
    source.apply(&["SELECT 2", "INCR n"]);
    let transaction = ["MULTI", "INCR n", "SELECT 3", "INCR n", "EXEC"];
    source.link.send(&encode(&transaction[..4]));
    source
        .link
        .socket()
        .shutdown(std::net::Shutdown::Write)
        .unwrap();
    let (link, request) = accept(&source.listener);
    let next = (source.offset + 1).to_string();
    assert_eq!(
        request,
        Value::Array(["PSYNC", "id", &next].map(bulk).to_vec())
    );
    source.link = link;
    source.link.send(b"+CONTINUE\r\n");
    source.apply(&transaction);
    let mut client = source.site.client();
    for (database, count) in [("2", "2"), ("3", "1")] {
        client.ok(&["SELECT", database]);
        assert_eq!(client.text(&["GET", "n"]), count);
    }
}

#[test]
fn an_import_follows_a_swap_of_databases() {
    let mut source = Scripted::start(SNAPSHOT);
    source.apply(&["SET k old", "SELECT 1", "SET k new"]);
    source.apply(&["MULTI", "SWAPDB 0 1", "APPEND k er", "EXEC"]);
    source.apply(&["COPY k copy DB 0", "FLUSHDB"]);
    source.site.client().expect(&[
        ("MGET k copy", "[new older]"),
        ("SELECT 1", "OK"),
        ("DBSIZE", "0"),
    ]);
}

#[test]
fn removals_from_a_stream_respect_its_groups() {
    let mut source = Scripted::start(SNAPSHOT);
    let mut client = source.site.client();
    for id in 1..=6 {
        source.apply(&[&format!("XADD s {id} f v")]);
    }
    source.apply(&[
        "XGROUP CREATE s g 0",
        "XCLAIM s g c 0 1 2 3 FORCE JUSTID LASTID 0-0",
        "XGROUP SETID s g 5-0 ENTRIESREAD 5",
        "XTRIM s ACKED MAXLEN = 5 LIMIT 100",
        "XADD s ACKED MAXLEN = 5 LIMIT 100 7 f v",
        "XACKDEL s g ACKED IDS 1 2",
        "XDELEX s DELREF IDS 1 3",
    ]);
    client.expect(&[
        ("XRANGE s - +", "[[1-0 [f v]] [6-0 [f v]] [7-0 [f v]]]"),
        ("XPENDING s g", "[1 1-0 1-0 [[c 1]]]"),
    ]);
}

#[test]
fn released_entries_and_idempotent_messages_are_followed() {
    let mut source = Scripted::start(SNAPSHOT);
    let mut client = source.site.client();
    source.apply(&[
        "XADD s IDMP p a 9000000000000-0 f v",
        "XCFGSET s IDMP-MAXSIZE 3",
        "XADD s IDMP p a 9000000000000-1 f v",
        "XADD s IDMP p a MAXLEN = 9 LIMIT 100 9000000000000-2 f v",
        "XADD s IDMPAUTO p MAXLEN = 9 LIMIT 100 9000000000000-3 f v",
        "XADD s IDMP p forgotten * f v",
        "XIDMPRECORD s q a 9000000000000-0",
        "XGROUP CREATE s g 0",
        "XNACK s g FAIL IDS 1 9000000000000-1 FORCE",
    ]);
    client.ok(&["REPLICAOF", "NO", "ONE"]);
    client.expect(&[
        ("XADD s IDMP p a * f v", "9000000000000-2"),
        ("XADD s IDMPAUTO p * f v", "9000000000000-3"),
        ("XADD s IDMP q a * f v", "9000000000000-0"),
        ("XLEN s", "4"),
        (
            "XAUTOCLAIM s g c 100000 0 JUSTID",
            "[0-0 [9000000000000-1] []]",
        ),
    ]);
}

#[test]
fn a_file_keeps_released_entries_and_the_receipts_of_existing_entries() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.expect(&[
        ("XADD s 9000000000000 f v", "9000000000000-0"),
        ("XCFGSET s IDMP-MAXSIZE 2", "OK"),
        ("XADD s IDMP p kept * f v", "9000000000000-1"),
        ("XADD s IDMP p deleted * f v", "9000000000000-2"),
        ("XDEL s 9000000000000-2", "1"),
        ("XGROUP CREATE s g 0", "OK"),
        ("XNACK s g FAIL IDS 1 9000000000000 RETRYCOUNT 4 FORCE", "1"),
    ]);
    let dump = client.call(&["DUMP", "s"]);
    let dump = dump.as_bytes().unwrap();
    // A dump ends with its version and a checksum, which a file may leave at 0.
    let (number, value) = dump[..dump.len() - 10].split_at(1);
    let bytes = [b"REDIS0014", number, b"\x01t", value, b"\xff", &[0; 8]].concat();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("dump.rdb");
    std::fs::write(&path, bytes).unwrap();
    import_file(&path, &site).unwrap();
    client.expect(&[
        ("XPENDING t g - + 9", "[[9000000000000-0  -1 4]]"),
        ("XADD t IDMP p kept * f v", "9000000000000-1"),
        ("XADD t IDMP p deleted * f v", "9000000000000-3"),
        ("XADD t IDMP p third * f v", "9000000000000-4"),
        ("XADD t IDMP p kept * f v", "9000000000000-5"),
    ]);
}

#[test]
fn a_full_filter_and_an_emptied_document_do_not_stop_the_import() {
    let mut source = Scripted::start(SNAPSHOT);
    source.apply(&[
        "BF.RESERVE f 0.001 1 NONSCALING",
        "BF.ADD f a",
        "BF.ADD f b",
        "JSON.SET j $ [1]",
        "JSON.DEL j $[0]",
        "JSON.ARRAPPEND j $ 2",
    ]);
    source
        .site
        .client()
        .expect(&[("BF.MEXISTS f a b", "[1 0]"), ("JSON.GET j", "[2]")]);
}

#[test]
fn only_the_source_decides_that_a_key_has_expired() {
    let mut source = Scripted::start(SNAPSHOT);
    let mut client = source.site.client();
    source.apply(&["HSET hash f v", "PEXPIREAT hash 1", "SET limit 1 PXAT 1"]);
    until("the expired keys were looked at", || {
        client.integer(&["DBSIZE"]) == 0
    });
    source.apply(&[
        "PEXPIREAT session 9000000000000",
        "HSET hash g w",
        "PERSIST hash",
        "INCR limit",
    ]);
    assert_eq!(client.text(&["GET", "session"]), "v");
    assert_eq!(client.integer(&["HLEN", "hash"]), 2);
    client.ok(&["REPLICAOF", "NO", "ONE"]);
    until("the late increment has expired, too", || {
        client.integer(&["EXISTS", "limit"]) == 0 && client.integer(&["DBSIZE"]) == 2
    });
}

#[test]
fn a_command_that_cannot_be_applied_stops_the_import() {
    for (line, reason) in [("TS.ADD k 1 1", "TS.ADD"), ("LPUSH n x", "WRONGTYPE")] {
        let mut source = Scripted::start(SNAPSHOT);
        source.link.send(&encode(&[
            "INCR n", "MULTI", "INCR n", line, "EXEC", "INCR n",
        ]));
        wait_for_state(&source.site, "failed");
        let mut client = source.site.client();
        assert!(
            client
                .info("replication", "import_error")
                .unwrap()
                .contains(reason)
        );
        client.fails_saying(&["REPLICAOF", "NO", "ONE"], "incomplete");
        client.fails_saying(&["TANDEM", "BACKUP", "0"], "incomplete");
        client.fails_saying(&["TANDEM", "RESTORE", "0", "0", ""], "IMPORT STOP");
        client.ok(&["TANDEM", "IMPORT", "STOP", "FORCE"]);
        assert_eq!(client.integer(&["INCR", "n"]), 2);
    }
}

#[test]
fn half_a_snapshot_is_remembered_across_a_restart() {
    let mut source = Scripted::start(&SNAPSHOT[..SNAPSHOT.len() - 9]);
    source
        .site
        .client()
        .wait_for_info("replication", "import_loaded_keys", "1");
    source.site.restart();
    source
        .site
        .client()
        .fails_saying(&["REPLICAOF", "NO", "ONE"], "incomplete");
}

#[test]
fn scores_are_rounded_as_in_the_source() {
    let mut source = Scripted::start(SNAPSHOT);
    source.apply(&[
        "ZADD z 0.1 a 0.1 b 0.3 c",
        "ZADD z 1 incr 0.3 c",
        "ZINCRBY z 0.2 a",
        "ZADD z GT INCR 0.2 b",
        "ZPOPMIN z",
    ]);
    source
        .site
        .client()
        .expect(&[("ZRANGE z 0 -1", "[a b incr]")]);
}

#[test]
fn hgetdel_of_valkey_removes_fields() {
    let mut source = Scripted::start(SNAPSHOT);
    source.apply(&["HSET h a v b v 2 v", "HGETDEL h FIELDS 2 a b"]);
    source.site.client().expect(&[("HKEYS h", "[2]")]);
}

#[test]
fn conditional_writes_are_applied_as_the_source_decided() {
    let mut source = Scripted::start(SNAPSHOT);
    source.apply(&[
        "SET a other",
        "SET a new IFEQ old",
        "SET b nx IFNE xx KEEPTTL",
        "MSETEX 2 nx xx c ifeq NX PXAT 9000000000000",
        "SET d v",
        "DELEX d",
        "HSETEX h FIELDS 2 f 1 g 2 PXAT 9000000000000",
        "HPEXPIREAT h 9000000001000 FIELDS 1 g GT",
    ]);
    source.site.client().expect(&[
        ("MGET a b nx c", "[new nx xx ifeq]"),
        ("PEXPIRETIME c", "9000000000000"),
        ("EXISTS d", "0"),
        ("HEXPIRETIME h FIELDS 2 f g", "[9000000000 9000000001]"),
    ]);
}

#[test]
fn users_can_be_changed_during_an_import() {
    let source = Scripted::start(SNAPSHOT);
    wait_for_state(&source.site, "streaming");
    source
        .site
        .client()
        .expect(&[("ACL SETUSER shop on", "OK"), ("ACL DELUSER shop", "1")]);
}

#[test]
fn an_import_warns_of_indexes_and_commands_that_tandem_lacks() {
    let search_module = b"REDIS0015\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x18\x02\x01";
    let commands = "the source has run commands that Tandem lacks: FT.SEARCH (7)";
    let both = format!("the source has search indexes, which Tandem lacks; {commands}");
    for (indexes, expected) in [
        (&b"\x02\0\0"[..], commands),
        (&b"\x02\x01\x05\x01i\0"[..], both.as_str()),
    ] {
        let source = Scripted::start(&[&search_module[..], indexes, &SNAPSHOT[9..]].concat());
        wait_for_state(&source.site, "streaming");
        let warning = source.site.client().info("replication", "import_warning");
        assert_eq!(warning.as_deref(), Some(expected));
    }
}
