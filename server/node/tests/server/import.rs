//! Imports from a real Redis, and from a scripted one where the moment of a failure matters.

mod append_only;
mod readiness;
mod scripted;

use super::support::{Client, Site, bulk, converged, pair, primary_with_replica, until};
use std::collections::BTreeMap;
use std::path::Path;
use tandem_node::process::scratch::open_snapshot;
use tandem_proto::value::Value;
use tandem_support::reference::Redis;
use tandem_support::reference::generator::Generator;
use tandem_support::reference::patterns::PATTERNS;
use tempfile::TempDir;

pub(crate) const LIBRARY: &str =
    "#!lua name=library\nredis.register_function('answer', function() return 42 end)";

/// Creates every type in its small and its large encoding.
pub(crate) const FILL: &str = "
    for _, size in ipairs({3, 700}) do
        for i = 1, size do
            local text = i % 2 == 0 and string.rep('ab', i * 7) or string.format('%d', (-i) ^ 5)
            redis.call('SET', 'string' .. i % 9, text, 'EX', 100000)
            redis.call('RPUSH', 'list' .. size, text)
            redis.call('SADD', 'set' .. size, text)
            redis.call('SADD', 'integers' .. size, -i * i)
            redis.call('ZADD', 'zset' .. size, i == 1 and '-inf' or i / 4, text)
            redis.call('HSET', 'hash' .. size, i, text)
            redis.call('XADD', 'stream' .. size, i .. '-' .. 1000 - i, 'f' .. i % 3, text)
        end
        local stream = 'stream' .. size
        redis.call('XDEL', stream, '2-998')
        redis.call('XGROUP', 'CREATE', stream, 'group', 0)
        redis.call('XGROUP', 'CREATECONSUMER', stream, 'group', 'idle')
        redis.call('XREADGROUP', 'GROUP', 'group', 'busy', 'COUNT', 150, 'STREAMS', stream, '>')
        redis.pcall('HEXPIRE', 'hash' .. size, 100000, 'FIELDS', 2, 1, 3)
        redis.call('EXPIRE', 'hash' .. size, 100000)
    end
    redis.call('SELECT', 1)
    redis.call('XGROUP', 'CREATE', 'empty', 'group', '$', 'MKSTREAM')
    return 1";

/// Deletes the keys that could expire during a comparison. Unlike `KEYS`, `SCAN` also makes Redis delete a key that was
/// set with a time in the past, which an import shows for the rest of the millisecond in which it arrives.
pub(crate) const DELETE_SHORT_LIVED: &str = "
    for database = 0, 1 do
        redis.call('SELECT', database)
        for _, key in ipairs(redis.call('SCAN', 0, 'COUNT', 100000)[2]) do
            local ttl = redis.call('TTL', key)
            if ttl ~= -1 and ttl < 1000 then redis.call('DEL', key) end
        end
    end
    return 1";

/// Commands that Redis rewrites for its replicas, or that concern more than the keys of one database.
pub(crate) const MORE_PATTERNS: &[&str] = &[
    "MULTI",
    "EXEC",
    "EXEC",
    "SELECT 0",
    "SELECT 0",
    "SELECT 1",
    "MOVE K 1",
    "COPY K K DB 0 REPLACE",
    "SPOP set700 2",
    "PUBLISH K V",
    "XADD stream700 MAXLEN ~ 500 LIMIT 100 * F V",
    "XREADGROUP GROUP group F COUNT 2 STREAMS stream700 >",
    "XAUTOCLAIM stream700 group idle 0 - COUNT 1",
];

struct Source {
    client: Client,
    port: String,
    _redis: Redis,
    directory: TempDir,
}

impl Source {
    /// Starts a Redis with data of every kind.
    fn start() -> Self {
        Self::start_as(Redis::start_with, &[])
    }

    fn start_as(start: fn(&[&str]) -> Redis, options: &[&str]) -> Self {
        let directory = TempDir::new().expect("a directory");
        let path = directory.path().to_str().expect("a path");
        let redis = start(&[&["--dir", path, "--repl-diskless-sync-delay", "0"], options].concat());
        let mut client = Client::connect(redis.port);
        client.integer(&["EVAL", FILL, "0"]);
        client.text(&["FUNCTION", "LOAD", LIBRARY]);
        Self {
            client,
            port: redis.port.to_string(),
            _redis: redis,
            directory,
        }
    }

    fn write_randomly(&mut self, seed: u64) {
        let mut generator = Generator::new(seed, &[PATTERNS, &MORE_PATTERNS.repeat(3)].concat());
        for _ in 0..300 {
            self.client.call(&generator.command());
        }
        self.client.call(&["EXEC"]);
        self.client.integer(&["EVAL", DELETE_SHORT_LIVED, "0"]);
    }

    fn wait_for(&mut self, site: &Site) {
        let mut client = site.client();
        until("the import has caught up", || {
            let mut info = |field| client.info("replication", field);
            let state = info("import_state").unwrap_or_default();
            assert_ne!(state, "failed", "{:?}", info("import_error"));
            state == "streaming"
                && info("slave_repl_offset")
                    == self.client.info("replication", "master_repl_offset")
        });
    }

    #[track_caller]
    fn assert_same(&mut self, site: &Site) {
        assert_same_contents(&mut site.client(), &mut self.client);
    }
}

fn list(value: &Value) -> Vec<Value> {
    value
        .as_elements()
        .unwrap_or_else(|| panic!("not an array: {value:?}"))
        .to_vec()
}

/// Describes a key in a form that does not depend on the server.
fn describe(client: &mut Client, key: &[u8]) -> Vec<String> {
    let mut ask = |line: &str| {
        let words = line
            .split(' ')
            .map(|word| if word == "K" { key } else { word.as_bytes() });
        client.call(&words.collect::<Vec<_>>())
    };
    let rows = |value: Value, width| -> Vec<String> {
        list(&value)
            .chunks(width)
            .map(|row| format!("{row:?}"))
            .collect()
    };
    let mut lines = match ask("TYPE K").as_str().expect("a type") {
        "string" => match ask("PFCOUNT K") {
            Value::Integer(count) => vec![count.to_string()],
            _ => vec![format!("{:?}", ask("GET K"))],
        },
        "list" => rows(ask("LRANGE K 0 -1"), usize::MAX),
        "set" => rows(ask("SMEMBERS K"), 1),
        "hash" => {
            // Redis before 7.4 answers with an error.
            let times = ask("HTTL K FIELDS 3 1 2 3");
            let times = times.as_elements().unwrap_or_default().iter().enumerate();
            let expiring = times.filter(|(_, time)| time.as_integer() > Some(0));
            expiring
                .map(|(at, _)| format!("field {at} expires"))
                .chain(rows(ask("HGETALL K"), 2))
                .collect()
        }
        "zset" => {
            let score = |text: &Value| text.as_str()?.parse::<f32>().ok().map(|score| score + 0.0);
            let members = list(&ask("ZRANGE K 0 -1 WITHSCORES"));
            members
                .chunks(2)
                .map(|row| format!("{:?} {:?}", row[0], score(&row[1])))
                .collect()
        }
        _ => {
            let mut lines = rows(ask("XRANGE K - +"), 1);
            // Ids and counts, but no times and sizes.
            lines.push(format!("{:?}", &list(&ask("XINFO STREAM K"))[6..12]));
            let groups = list(&ask("XINFO GROUPS K"));
            lines.extend(
                groups
                    .iter()
                    .map(|group| format!("{:?}", &list(group)[..8])),
            );
            let pending = ask("XPENDING K group - + 9999");
            for row in pending.as_elements().unwrap_or_default().iter().map(list) {
                lines.push(format!("{:?} {:?}", &row[..2], row[3]));
            }
            lines
        }
    };
    lines.sort();
    lines.push(format!("expires: {}", ask("TTL K").as_integer() > Some(0)));
    lines
}

fn contents(client: &mut Client) -> BTreeMap<String, Vec<String>> {
    let functions = format!("{:?}", client.call(&["FUNCTION", "LIST", "WITHCODE"]));
    let mut all = BTreeMap::from([("functions".to_owned(), vec![functions])]);
    for database in ["1", "0"] {
        client.ok(&["SELECT", database]);
        for key in list(&client.call(&["KEYS", "*"])) {
            let key = key.as_bytes().expect("a key");
            all.insert(
                format!("{database} {}", key.escape_ascii()),
                describe(client, key),
            );
        }
    }
    all
}

/// Asserts that two servers have the same functions and keys.
#[track_caller]
pub(crate) fn assert_same_contents(ours: &mut Client, theirs: &mut Client) {
    let (ours, theirs) = (contents(ours), contents(theirs));
    for key in ours.keys().chain(theirs.keys()) {
        assert_eq!(ours.get(key), theirs.get(key), "{key}");
    }
}

/// Imports as `tandem import` does. Returns the number of keys, or the message of the error.
fn import_file(path: &Path, site: &Site) -> Result<u64, String> {
    let (mut client, mut count) = (site.client(), 0);
    let read = |client: &mut Client, count: usize| {
        (0..count).try_for_each(|_| match client.reply() {
            Value::Error(text) => anyhow::bail!("the server answered `{text}`"),
            _ => Ok(()),
        })
    };
    let keys = open_snapshot(path, &|path| Ok(std::fs::File::open(path)?)).and_then(|snapshot| {
        let keys = snapshot.commands(&mut |words| {
            client.ask(words);
            count += 1;
            if count < 100 && words[0] != b"SELECT" {
                return Ok(());
            }
            read(&mut client, std::mem::take(&mut count))
        })?;
        read(&mut client, count).map(|()| keys)
    });
    keys.map_err(|error| format!("{error:#}"))
}

fn wait_for_state(site: &Site, state: &str) {
    site.client()
        .wait_for_info("replication", "import_state", state);
}

#[test]
#[ignore = "needs redis-server"]
fn an_import_begins_with_the_default_delay_of_a_diskless_snapshot() {
    let mut source = Source::start_as(Redis::start_with, &["--repl-diskless-sync-delay", "5"]);
    let site = Site::start(&["--replicaof", &format!("127.0.0.1 {}", source.port)]);
    source.wait_for(&site);
    assert_eq!(site.client().line("LLEN list3"), "3");
}

#[test]
#[ignore = "needs redis-server"]
fn masteruser_logs_in_to_redis() {
    let mut source = Source::start();
    source.client.expect(&[
        ("ACL SETUSER copy on >secret +psync +replconf", "OK"),
        ("CONFIG SET requirepass another", "OK"),
    ]);
    let primary = format!("127.0.0.1 {}", source.port);
    let login = ["--masteruser", "copy", "--masterauth", "secret"];
    let site = Site::start(&[&login[..], &["--replicaof", &primary]].concat());
    source.wait_for(&site);
    assert_eq!(site.client().line("LLEN list3"), "3");
}

#[test]
#[ignore = "needs redis-server"]
fn replicaof_follows_redis_until_the_cut_over() {
    for (seed, diskless) in [(0, "no"), (100, "yes")] {
        let mut source = Source::start();
        source.client.ok(&[
            "CONFIG",
            "SET",
            "repl-diskless-sync",
            diskless,
            "requirepass",
            "secret",
        ]);
        let (site, replica) = primary_with_replica(&[]);
        let mut client = site.client();
        client.ok(&["SET", "old", "1"]);
        client.ok(&["REPLICAOF", "127.0.0.1", &source.port]);
        client.ok(&["CONFIG", "SET", "masterauth", "secret"]);
        for round in 0..6 {
            if round == 3 {
                source
                    .client
                    .integer(&["CLIENT", "KILL", "TYPE", "replica"]);
            }
            source.write_randomly(seed + round);
            source.wait_for(&site);
            source.assert_same(&site);
        }
        assert_eq!(
            source.client.info("stats", "sync_full").as_deref(),
            Some("1")
        );
        assert_eq!(
            source.client.info("stats", "sync_partial_ok").as_deref(),
            Some("1")
        );
        source.client.ok(&["FUNCTION", "DELETE", "library"]);
        assert_eq!(source.client.integer(&["WAIT", "1", "15000"]), 1);
        source.assert_same(&site);
        client.fails_with(&["SET", "new", "1"], "READONLY");
        client.ok(&["REPLICAOF", "NO", "ONE"]);
        client.ok(&["SET", "new", "1"]);
        converged(&site, &replica);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_restart_resumes_the_import_but_not_after_the_cut_over() {
    let mut source = Source::start();
    let mut site = Site::start(&[]);
    site.client()
        .ok(&["TANDEM", "IMPORT", "127.0.0.1", &source.port]);
    for _ in 0..2 {
        source.wait_for(&site);
        source.client.integer(&["RPUSH", "once", "x"]);
        site.restart();
    }
    source.wait_for(&site);
    source.assert_same(&site);
    site.client().ok(&["TANDEM", "IMPORT", "STOP"]);
    site.restart();
    assert_eq!(site.client().integer(&["RPUSH", "once", "x"]), 3);
}

#[test]
#[ignore = "needs redis-server"]
fn an_import_reaches_the_other_master() {
    let mut source = Source::start();
    source.client.ok(&[
        "ACL",
        "SETUSER",
        "copier",
        "on",
        ">secret",
        "+psync",
        "+replconf",
    ]);
    source.client.ok(&["CONFIG", "SET", "requirepass", "other"]);
    let (mut one, two) = pair(&[]);
    two.client().integer(&["INCR", "old"]);
    converged(&one, &two);
    let port = source.port.clone();
    let import = [
        "TANDEM",
        "IMPORT",
        "127.0.0.1",
        &port,
        "REPLACE",
        "AUTH",
        "copier",
        "secret",
    ];
    one.client().fails_saying(&import[..4], "add REPLACE");
    one.client().ok(&import[..5]);
    until("the password is missed", || {
        one.client()
            .info("replication", "import_error")
            .is_some_and(|error| error.contains("NOAUTH"))
    });
    one.client().ok(&import);
    source.wait_for(&one);
    wait_for_state(&two, "elsewhere");
    two.client().fails_with(&["SET", "k", "v"], "READONLY");
    two.client()
        .fails_saying(&["TANDEM", "IMPORT", "STOP"], "another instance");
    one.restart();
    wait_for_state(&one, "interrupted");
    one.client().ok(&import);
    source.wait_for(&one);
    let read = "XREADGROUP GROUP group c COUNT 1 STREAMS stream700 >";
    source.client.call_line(read);
    source.wait_for(&one);
    one.client().ok(&["REPLICAOF", "NO", "ONE"]);
    converged(&one, &two);
    until("the other master accepts writes", || {
        two.client().info("replication", "import_state").is_none()
    });
    source.assert_same(&two);
    assert_eq!(two.client().call_line(read), source.client.call_line(read));
    converged(&one, &two);
}

#[test]
#[ignore = "needs redis-server"]
fn a_file_is_imported_unless_it_is_damaged() {
    let mut source = Source::start();
    source.client.ok(&["SAVE"]);
    let site = Site::start(&[]);
    let [whole, cut] = ["dump.rdb", "cut.rdb"].map(|name| source.directory.path().join(name));
    let bytes = std::fs::read(&whole).unwrap();
    std::fs::write(&cut, &bytes[..bytes.len() - 1]).unwrap();
    assert!(import_file(&cut, &site).unwrap_err().contains("cut off"));
    assert_eq!(site.client().integer(&["DBSIZE"]), 0);
    for _ in 0..2 {
        assert_eq!(import_file(&whole, &site).unwrap(), 22);
        source.assert_same(&site);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_collection_that_exceeds_a_record_is_imported() {
    let mut source = Source::start();
    let fill = "for i = 1, 70 do redis.call('RPUSH', 'large', string.rep('x', 2^20) .. i) end";
    source.client.call(&["EVAL", fill, "0"]);
    let site = Site::start(&[]);
    let mut client = site.client();
    client.ok(&["TANDEM", "IMPORT", "127.0.0.1", &source.port]);
    source.wait_for(&site);
    assert_eq!(client.integer(&["LLEN", "large"]), 70);
    assert_eq!(
        client.call(&["LINDEX", "large", "-1"]),
        bulk(&("x".repeat(1 << 20) + "70"))
    );
}

#[test]
#[ignore = "needs redis-server"]
fn dumps_move_to_tandem_and_back() {
    let mut source = Source::start();
    source
        .client
        .call(&["CONFIG", "SET", "sanitize-dump-payload", "yes"]);
    let site = Site::start(&[]);
    let (mut from, mut to) = (&mut source.client, &mut site.client());
    for key in [&b"stream3"[..], b"stream700", b"hash3", b"hash700"] {
        from.call(&[b"PERSIST", key]);
        for _ in 0..2 {
            let payload = from.call(&[b"DUMP", key]);
            to.ok(&[
                b"RESTORE",
                key,
                b"0",
                payload.as_bytes().unwrap(),
                b"REPLACE",
            ]);
            assert_eq!(describe(to, key), describe(from, key));
            (from, to) = (to, from);
        }
    }
}
