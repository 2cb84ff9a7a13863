//! The feed, as real servers follow it and as its bytes arrive.

use crate::import::{DELETE_SHORT_LIVED, FILL, LIBRARY, MORE_PATTERNS, assert_same_contents};
use crate::support::{Client, Site, converged, pair, until};
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};
use tandem_execute::{Piece, RdbError, RdbFile, RdbItem};
use tandem_support::reference::Redis;
use tandem_support::reference::generator::Generator;
use tandem_support::reference::patterns::PATTERNS;
use tempfile::TempDir;

/// Writes that keep their keys for long, so that they change parts of them.
const LASTING_PATTERNS: &[&str] = &[
    "RPUSH list3 F F V",
    "LPUSH list3 F V",
    "LINSERT list3 BEFORE F V",
    "LREM list3 O F",
    "LSET list3 O F",
    "LMOVE list3 list3 LEFT RIGHT",
    "LMOVEM list700 list3 LEFT LEFT COUNT 3 OBO",
    "LTRIM list700 2 -3",
    "HSET hash3 F V",
    "HINCRBY hash700 F O",
    "HDEL hash700 F",
    "ZINCRBY zset700 D F",
    "SETRANGE long 9000 V",
    "SETBIT long 77 1",
    "APPEND long V",
    "RENAME list700 moved",
    "RENAME moved list700",
    "XADD stream3 * F V",
    "XADD stream3 MAXLEN 5 * F V",
    "XDEL stream700 600-400",
    "XGROUP CREATE stream3 F 0",
    "XGROUP DESTROY stream3 F",
    "XGROUP SETID stream3 group 0",
    "XGROUP DELCONSUMER stream3 group F",
    "XREADGROUP GROUP group F COUNT 2 STREAMS stream3 >",
    "XACK stream700 group 140-860",
    "COPY stream3 K REPLACE",
];

/// A real server that follows a Tandem.
struct Follower {
    client: Client,
    redis: Redis,
    _directory: TempDir,
}

impl Follower {
    fn start(program: fn(&[&str]) -> Redis, source: &Site) -> Self {
        let directory = TempDir::new().expect("a directory");
        let redis = program(&["--dir", directory.path().to_str().expect("a path")]);
        let mut client = Client::connect(redis.port);
        client.ok(&["REPLICAOF", "127.0.0.1", &source.port_text()]);
        Self {
            client,
            redis,
            _directory: directory,
        }
    }

    #[track_caller]
    fn assert_same(&mut self, source: &Site) {
        let mut client = source.client();
        client.integer(&["EVAL", DELETE_SHORT_LIVED, "0"]);
        client.integer(&["INCR", "rounds"]);
        until("the follower has caught up", || {
            let mut info = |field| self.client.info("replication", field);
            info("master_link_status").as_deref() == Some("up")
                && info("slave_repl_offset") == client.info("replication", "psync_offset")
        });
        assert_same_contents(&mut client, &mut self.client);
        let errors = self.client.info("stats", "unexpected_error_replies");
        assert_eq!(errors.as_deref(), Some("0"));
    }
}

/// Creates data of every kind. Redis 7.0 has no expiry of fields.
fn fill(site: &Site, has_field_expiry: bool) {
    let mut client = site.client();
    let is_wanted = |line: &&str| has_field_expiry || !line.contains("HEXPIRE");
    let lines: Vec<_> = FILL.lines().filter(is_wanted).collect();
    // Short values keep the many comparisons fast.
    client.integer(&["EVAL", &lines.join("\n").replace("i * 7", "i % 50"), "0"]);
    client.text(&["FUNCTION", "LOAD", LIBRARY]);
}

/// Runs random commands, except those that contain one of these words.
fn write_randomly(site: &Site, seed: u64, omitted: &[&str]) {
    let mut patterns = [PATTERNS, MORE_PATTERNS, &LASTING_PATTERNS.repeat(5)].concat();
    patterns.retain(|it| !omitted.iter().any(|word| it.contains(word)));
    let (mut generator, mut client) = (Generator::new(seed, &patterns), site.client());
    for _ in 0..400 {
        client.call(&generator.command());
    }
    client.call(&["EXEC"]);
}

fn follow_random_writes(program: fn(&[&str]) -> Redis, has_field_expiry: bool) -> (Site, Follower) {
    let site = Site::start(&[]);
    fill(&site, has_field_expiry);
    let mut follower = Follower::start(program, &site);
    for seed in 0..6 {
        write_randomly(
            &site,
            seed,
            if has_field_expiry { &[] } else { &["FIELDS"] },
        );
        match seed {
            1 => assert_eq!(follower.client.line("CLIENT KILL TYPE master"), "1"),
            2 | 3 => site.client().ok(&["SWAPDB", "0", "1"]),
            4 => {
                let other = LIBRARY.replace("42", "43");
                site.client().text(&["FUNCTION", "LOAD", "REPLACE", &other]);
                site.client()
                    .call(&["HEXPIRE", "hash3", "0", "FIELDS", "1", "2"]);
            }
            _ => {}
        }
        follower.assert_same(&site);
    }
    site.client().ok(&["FLUSHALL"]);
    site.client().ok(&["FUNCTION", "FLUSH"]);
    fill(&site, has_field_expiry);
    follower.assert_same(&site);
    assert_eq!(site.number("replication", "psync_snapshots"), 1);
    (site, follower)
}

#[test]
#[ignore = "needs redis-server"]
fn redis_follows_writes_of_every_type_and_continues_after_a_break() {
    let (site, mut follower) = follow_random_writes(Redis::start_with, false);
    assert_eq!(site.client().line("WAIT 1 10"), "0");
    // And back: Redis takes over, and another Tandem imports from it.
    follower.client.ok(&["REPLICAOF", "NO", "ONE"]);
    let delay = ["CONFIG", "SET", "repl-diskless-sync-delay", "0"];
    follower.client.ok(&delay);
    let next = Site::start(&["--replicaof", &format!("127.0.0.1 {}", follower.redis.port)]);
    next.client()
        .wait_for_info("replication", "import_state", "streaming");
    let refusal = Tap::request(&next, "SYNC").line();
    assert!(refusal.starts_with("-NOMASTERLINK"), "{refusal}");
    next.client().ok(&["REPLICAOF", "NO", "ONE"]);
    write_randomly(&next, 9, &["FIELDS"]);
    follower
        .client
        .ok(&["REPLICAOF", "127.0.0.1", &next.port_text()]);
    follower.assert_same(&next);
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn current_servers_follow_with_the_expiry_of_fields() {
    follow_random_writes(Redis::start_current, true);
    follow_random_writes(Redis::start_valkey, true);
}

#[test]
#[ignore = "needs redis-server"]
fn redis_receives_the_merged_writes_of_two_masters() {
    let (one, two) = pair(&[]);
    fill(&one, false);
    converged(&one, &two);
    let mut follower = Follower::start(Redis::start_with, &one);
    follower.assert_same(&one);
    // With several masters, Redis and Tandem differ in the last deleted id and in the position of a group.
    let omitted = ["FIELDS", "XDEL", "MAXLEN", "XREADGROUP"];
    for round in 0..4 {
        one.client().ok(&["DEBUG", "CUT-LINKS", "60000"]);
        write_randomly(&one, 10 + round, &omitted);
        write_randomly(&two, 20 + round, &omitted);
        if round == 3 {
            two.client().ok(&["FLUSHDB"]);
        }
        one.client().ok(&["DEBUG", "CUT-LINKS", "0"]);
        converged(&one, &two);
        follower.assert_same(&one);
    }
    assert_eq!(one.number("replication", "psync_snapshots"), 1);
}

/// A client that reads the feed itself.
pub(crate) struct Tap(BufReader<TcpStream>);

impl Tap {
    fn request(site: &Site, command: &str) -> Self {
        let socket = TcpStream::connect(("127.0.0.1", site.port)).expect("a connection");
        let timeout = Some(Duration::from_secs(30));
        socket.set_read_timeout(timeout).expect("a timeout");
        let mut tap = Self(BufReader::new(socket));
        tap.send(&format!("REPLCONF capa eof\r\n{command}"));
        assert_eq!(tap.line(), "+OK");
        tap
    }

    /// Connects, and skips the snapshot.
    pub(crate) fn follow(site: &Site) -> Self {
        let mut tap = Self::request(site, "SYNC");
        assert!(tap.line().starts_with("$EOF:"));
        tap.strings();
        tap
    }

    /// Connects with `PSYNC`, and stops before the snapshot.
    fn psync(site: &Site) -> Self {
        let mut tap = Self::request(site, "PSYNC ? -1");
        assert!(tap.line().starts_with("+FULLRESYNC"));
        assert!(tap.line().starts_with("$EOF:"));
        tap
    }

    fn send(&mut self, line: &str) {
        let sent = self.0.get_mut().write_all(format!("{line}\r\n").as_bytes());
        sent.expect("an open connection");
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        match self.0.read_line(&mut line) {
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => {}
            read => _ = read.expect("a line or the end"),
        }
        line.trim_end().to_owned()
    }

    /// Reads and acknowledges a snapshot. Returns the first byte of each string.
    fn strings(&mut self) -> BTreeMap<String, u8> {
        let mut file = RdbFile::open(&mut self.0).expect("a header");
        let mut strings = BTreeMap::new();
        while let Some(RdbItem::Key(key)) = file.next_item().expect("an item") {
            let read = file.read_value::<RdbError>(&key, &mut |piece| {
                if let Piece::String(value) = piece {
                    let name = key.name.escape_ascii().to_string();
                    assert_eq!(strings.insert(name, value[0]), None);
                }
                Ok(())
            });
            read.expect("a value");
        }
        self.0.read_exact(&mut [0; 40]).expect("the end mark");
        self.send("REPLCONF ACK 0");
        strings
    }

    /// Returns the next command other than `PING`, or `None` at the end.
    pub(crate) fn next_command(&mut self) -> Option<String> {
        let count: usize = self.line().strip_prefix('*')?.parse().expect("a count");
        let lines: Vec<_> = (0..2 * count).map(|_| self.line()).collect();
        let words: Vec<_> = lines.into_iter().skip(1).step_by(2).collect();
        let command = Some(words.join(" ")).filter(|it| it != "PING");
        command.or_else(|| self.next_command())
    }

    pub(crate) fn commands(&mut self, count: usize) -> Vec<String> {
        (0..count).map_while(|_| self.next_command()).collect()
    }
}

/// Writes 16 MB of this letter, which is more than the buffers of a socket hold.
fn write_much(site: &Site, letter: &str) {
    let mut client = site.client();
    for key in 0..1000 {
        client.ok(&["SET", &key.to_string(), &letter.repeat(16_000)]);
    }
}

#[test]
fn a_snapshot_has_the_data_of_the_moment_at_which_it_began() {
    let site = Site::start(&[]);
    write_much(&site, "a");
    let mut tap = Tap::request(&site, "SYNC");
    assert!(tap.line().starts_with("$EOF:"));
    let mut client = site.client();
    for key in 0..500 {
        client.ok(&["SET", &key.to_string(), "b"]);
        client.ok(&["RENAME", &(key + 500).to_string(), "new"]);
    }
    let expected: BTreeMap<_, _> = (0..1000).map(|key| (key.to_string(), b'a')).collect();
    assert_eq!(tap.strings(), expected);
    assert_eq!(tap.commands(3), ["SELECT 0", "SET 0 b", "MULTI"]);
}

#[test]
fn a_follower_that_does_not_read_is_disconnected() {
    let site = Site::start(&["--repl-backlog-size", "1mb", "--repl-timeout", "1"]);
    let _tap = Tap::follow(&site);
    write_much(&site, "a");
    site.client()
        .wait_for_info("replication", "psync_followers", "0");
}

#[test]
fn a_write_that_exceeds_the_backlog_requires_a_new_snapshot() {
    let site = Site::start(&["--repl-backlog-size", "16kb"]);
    let first = Tap::request(&site, "PSYNC ? -1").line();
    let id = first.split(' ').nth(1).expect("an id");
    let again = || Tap::request(&site, &format!("PSYNC {id} 2")).line();
    assert_eq!(again(), format!("+CONTINUE {id}"));
    site.client().ok(&["SET", "k", &"v".repeat(20_000)]);
    let reply = again();
    assert!(
        reply.starts_with("+FULLRESYNC") && !reply.contains(id),
        "{reply}"
    );
}

#[test]
fn the_feed_has_results_and_expiry_but_no_users() {
    let site = Site::start(&[]);
    let (mut tap, mut client) = (Tap::follow(&site), site.client());
    client.ok(&[
        "ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-@admin",
    ]);
    client.integer(&["INCRBY", "n", "5"]);
    client.integer(&["PEXPIRE", "n", "200"]);
    assert_eq!(tap.commands(2), ["SELECT 0", "SET n 5"]);
    while tap.next_command().expect("the removal") != "DEL n" {}
    client.ok(&["AUTH", "app", "secret"]);
    client.fails_with(&["PSYNC", "?", "-1"], "NOPERM");
}

#[test]
fn the_offset_stays_ahead_of_a_follower_that_has_missed_a_write() {
    let site = Site::start(&[
        "--repl-backlog-size",
        "16kb",
        "--repl-ping-replica-period",
        "3600",
    ]);
    let mut tap = Tap::follow(&site);
    site.client().ok(&["SET", "k", "v"]);
    assert_eq!(tap.commands(2), ["SELECT 0", "SET k v"]);
    let received = site.number("replication", "psync_offset");
    site.client().ok(&["SET", "k", &"v".repeat(20_000)]);
    let offset = site.number("replication", "psync_offset");
    assert!(offset > received, "{offset} after {received}");
    let reply = Tap::request(&site, "PSYNC ? -1").line();
    assert!(reply.ends_with(&format!(" {offset}")), "{reply}");
}

#[test]
fn the_offset_includes_a_swap_that_no_follower_has_read() {
    let site = Site::start(&[]);
    drop(Tap::follow(&site));
    site.client()
        .wait_for_info("replication", "psync_followers", "0");
    let before = site.number("replication", "psync_offset");
    site.client().ok(&["SWAPDB", "0", "1"]);
    let swap = tandem_proto::value::encode_command(["SWAPDB", "0", "1"]);
    assert_eq!(
        site.number("replication", "psync_offset"),
        before + swap.len() as u64
    );
}

#[test]
fn a_silent_follower_is_disconnected_unless_it_streams_with_sync() {
    let site = Site::start(&["--repl-timeout", "2"]);
    let mut lasting = Tap::follow(&site);
    let (mut streaming, mut loading) = (Tap::psync(&site), Tap::psync(&site));
    streaming.strings();
    site.client()
        .wait_for_info("replication", "psync_followers", "1");
    loading.0.read_to_end(&mut Vec::new()).expect("the end");
    site.client().ok(&["SET", "k", "v"]);
    assert_eq!(lasting.commands(2), ["SELECT 0", "SET k v"]);
    assert_eq!(streaming.next_command(), None);
}

#[test]
fn line_ends_and_acknowledgements_keep_a_follower_connected() {
    let site = Site::start(&["--repl-timeout", "3"]);
    let (mut streaming, mut loading) = (Tap::psync(&site), Tap::psync(&site));
    streaming.strings();
    let begun = Instant::now();
    until("the timeout has passed", || {
        streaming.send("REPLCONF ACK 0");
        loading
            .0
            .get_mut()
            .write_all(b"\n")
            .expect("an open connection");
        begun.elapsed() > Duration::from_secs(4)
    });
    loading.strings();
    site.client().ok(&["SET", "k", "v"]);
    for mut tap in [streaming, loading] {
        assert_eq!(tap.commands(2), ["SELECT 0", "SET k v"]);
    }
}

#[test]
fn a_tool_that_announces_nothing_gets_a_length_and_then_the_writes() {
    let site = Site::start(&[]);
    site.client().ok(&["SET", "before", "1"]);
    let mut link = site.client();
    link.ask(&["PSYNC", "?", "-1"]);
    let mut input = BufReader::new(link.socket());
    let mut lines = (&mut input).lines().map(|line| line.expect("a line"));
    let head = lines.next().expect("a reply");
    assert!(
        head.starts_with("+FULLRESYNC") && !head.ends_with(" 0"),
        "{head}"
    );
    let length = lines.find(|line| !line.is_empty()).expect("a length");
    let mut snapshot = vec![0; length[1..].parse().expect("a number")];
    input.read_exact(&mut snapshot).expect("a snapshot");
    let text = snapshot.escape_ascii().to_string();
    assert!(
        text.starts_with("REDIS") && text.contains("before"),
        "{text}"
    );
    assert_eq!(
        snapshot[snapshot.len() - 9],
        0xff,
        "the end mark and the checksum"
    );
    site.client().ok(&["SET", "after", "1"]);
    assert!(input.lines().any(|line| line.expect("a line") == "after"));
}
