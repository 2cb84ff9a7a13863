//! An imitation of Pika, with the peculiarities of each version that matter to a copy.
//!
//! It keeps each value in a Tandem server under `TYPE:NAME`, so a name can have several types. Three words provoke faults:
//! a name that begins with `ghost` is listed but reads as missing, one that begins with `unlisted` is only counted, and
//! a write of the value `slow` runs long after the monitor has shown it.

use std::io::{BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use redis::Value;
use tandem_e2e::story::{Instance, Server};

type Word = Vec<u8>;

const KINDS: [&str; 6] = ["string", "hash", "list", "zset", "set", "stream"];
const COMMANDS: [&str; 6] = [
    "append get getrange set strlen",
    "hget hlen hmset hscan hset",
    "llen lrange rpush",
    "zadd zcard zscan",
    "sadd scard sscan",
    "xadd xlen xrange",
];
const DATABASES: u32 = 3;
const SLOW_WRITE: Duration = Duration::from_millis(1500);

pub(super) struct Pika {
    pub(super) instance: Instance,
    _store: Server,
}

impl Pika {
    pub(super) fn start(version: &'static str) -> Result<Self> {
        let store = Server::start(&[])?;
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let instance = Instance::at(listener.local_addr()?.port());
        let stored = store.instance();
        let monitors = Arc::default();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let monitors = Arc::clone(&monitors);
                thread::spawn(move || {
                    let session = Session {
                        version,
                        store: stored.connect()?,
                        client,
                        monitors,
                        database: 0,
                        queued: None,
                    };
                    session.serve()
                });
            }
        });
        Ok(Self {
            instance,
            _store: store,
        })
    }
}

struct Session {
    version: &'static str,
    store: redis::Connection,
    client: TcpStream,
    monitors: Arc<Mutex<Vec<TcpStream>>>,
    database: u32,
    queued: Option<Vec<Vec<Word>>>,
}

fn text(word: &[u8]) -> String {
    String::from_utf8_lossy(word).to_lowercase()
}

fn bulk(bytes: impl Into<Word>) -> Value {
    Value::BulkString(bytes.into())
}

fn stored(kind: &str, name: &[u8]) -> Word {
    [kind.as_bytes(), b":", name].concat()
}

fn encode(value: &Value) -> Word {
    match value {
        Value::Int(number) => format!(":{number}\r\n").into(),
        Value::BulkString(bytes) => {
            [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat()
        }
        Value::Array(values) => {
            let head = format!("*{}\r\n", values.len()).into_bytes();
            head.into_iter()
                .chain(values.iter().flat_map(encode))
                .collect()
        }
        Value::Nil => b"$-1\r\n".into(),
        _ => b"+OK\r\n".into(),
    }
}

impl Session {
    fn serve(mut self) -> Result<()> {
        self.client.set_nodelay(true)?;
        let mut input = BufReader::new(self.client.try_clone()?);
        let mut parser = redis::Parser::new();
        loop {
            let words: Vec<Word> = redis::from_redis_value(parser.parse_value(&mut input)?)?;
            let name = text(&words[0]);
            ensure!(
                name != "xinfo" || text(&words[1]) == "stream",
                "Pika hangs or crashes"
            );
            let reply = match &mut self.queued {
                Some(queued) if !["exec", "discard"].contains(&name.as_str()) => {
                    queued.push(words);
                    b"+QUEUED\r\n".to_vec()
                }
                _ => {
                    let has_cache = self.version.starts_with("3.5");
                    ensure!(!has_cache || name != "ttl", "Pika crashes");
                    self.show(&words)?;
                    self.answer(&words)
                }
            };
            let mut monitors = self.monitors.lock().expect("no session panics");
            if name == "monitor" {
                monitors.push(self.client.try_clone()?);
            } else {
                drop(monitors);
            }
            self.client.write_all(&reply)?;
        }
    }

    /// Returns the encoded reply.
    fn answer(&mut self, words: &[Word]) -> Word {
        if text(&words[0]) == "exec" {
            let queued = self.queued.take().unwrap_or_default();
            let head = format!("*{}\r\n", queued.len()).into_bytes();
            let replies = queued.iter().flat_map(|it| self.answer(it));
            return head.into_iter().chain(replies).collect();
        }
        // The spelling of Pika 3.0.
        let code = if self.version < "3.1" { "Err" } else { "ERR" };
        match self.run(words) {
            Ok(reply) => encode(&reply),
            // Pika 4 does not escape the name.
            Err(error) => format!("-{code} {error}\r\n").into(),
        }
    }

    fn show(&self, words: &[Word]) -> Result<()> {
        let mut line = format!("+1.5 [{} {}]", self.database, self.client.peer_addr()?);
        for word in words {
            line.push(' ');
            if !word.is_empty() {
                line.extend(["\"", &word.escape_ascii().to_string(), "\""]);
            }
        }
        line.push_str("\r\n");
        let mut monitors = self.monitors.lock().expect("no session panics");
        monitors.retain_mut(|it| it.write_all(line.as_bytes()).is_ok());
        Ok(())
    }

    fn ask<T: redis::FromRedisValue>(
        &mut self,
        name: &str,
        args: impl redis::ToRedisArgs,
    ) -> Result<T> {
        let reply = redis::cmd(name).arg(args).query(&mut self.store);
        reply.map_err(|error| anyhow!("{}", error.to_string().escape_debug()))
    }

    /// Returns the types that `TYPE` and `EXISTS` know of.
    fn kinds(&mut self, name: &[u8]) -> Result<Vec<&'static str>> {
        let mut kinds = Vec::new();
        for kind in KINDS {
            let is_known = (kind != "stream" || self.version >= "4") && !name.starts_with(b"ghost");
            if is_known && self.ask("EXISTS", stored(kind, name))? {
                kinds.push(kind);
            }
        }
        Ok(kinds)
    }

    fn names(&mut self, kind: &str) -> Result<Vec<Word>> {
        let keys: Vec<Word> = self.ask("KEYS", stored(kind, b"*"))?;
        let mut names: Vec<Word> = keys
            .iter()
            .map(|key| key[kind.len() + 1..].to_vec())
            .collect();
        names.retain(|name| !name.starts_with(b"unlisted"));
        names.sort();
        Ok(names)
    }

    fn info(&mut self, section: &str) -> Result<String> {
        Ok(match section {
            "server" => format!("pika_version:{}\r\n", self.version),
            "replication" => "role:master\r\n".to_owned(),
            "commandstats" => "get:calls=9, usec=1.00\r\n".to_owned(),
            "keyspace" => {
                let all: String = self.ask("INFO", "keyspace")?;
                all.replace(":keys=", " Strings_keys=")
            }
            _ => String::new(),
        })
    }

    fn run(&mut self, words: &[Word]) -> Result<Value> {
        let name = text(&words[0]);
        let key = words.get(1).cloned().unwrap_or_default();
        Ok(match name.as_str() {
            "ping" | "monitor" => Value::Okay,
            "info" => bulk(self.info(&text(&key))?),
            "dbsize" => Value::Int(0),
            "select" if self.version < "3.1" => Value::Okay,
            "select" => {
                let database = text(&key).parse()?;
                ensure!(database < DATABASES, "invalid DB index");
                self.database = database;
                self.ask("SELECT", database)?
            }
            "multi" | "discard" if self.version >= "3.5" => {
                self.queued = (name == "multi").then(Vec::new);
                Value::Okay
            }
            "scanx" if key != b"stream" => {
                let count = text(&words[4]).parse()?;
                let mut names = self.names(&text(&key))?;
                names.retain(|name| *name >= words[2]);
                let next = names.get(count).cloned().unwrap_or_default();
                let page = names.into_iter().take(count).map(bulk).collect();
                Value::Array(vec![bulk(next), Value::Array(page)])
            }
            "keys" => Value::Array(
                self.names(&text(&words[2]))?
                    .into_iter()
                    .map(bulk)
                    .collect(),
            ),
            "xinfo" => self.ask("XINFO", ("STREAM", stored("stream", &words[2])))?,
            _ => self.run_on_key(&name, &key, words.get(2..).unwrap_or_default())?,
        })
    }

    fn run_on_key(&mut self, name: &str, key: &[u8], args: &[Word]) -> Result<Value> {
        let kinds = self.kinds(key)?;
        let first = kinds.first().copied();
        Ok(match (name, first) {
            ("type", _) => bulk(first.unwrap_or("none").replace("stream", "streams")),
            ("ptype", _) if self.version.starts_with("3.5") => {
                Value::Array(kinds.into_iter().map(bulk).collect())
            }
            ("exists", _) => Value::Int(kinds.len().try_into()?),
            ("ttl" | "pttl", None) => Value::Int(-2),
            ("ttl" | "pttl", Some("stream")) => Value::Int(0),
            ("ttl" | "pttl" | "expireat", Some(kind)) => {
                self.ask(name, (stored(kind, key), args))?
            }
            ("del", _) => self.ask("DEL", KINDS.map(|kind| stored(kind, key)).to_vec())?,
            ("hset", _) if args.len() > 2 => bail!("wrong number of arguments for 'hset' command"),
            _ => {
                let has_name = |names: &&str| names.split(' ').any(|it| it == name);
                let Some(family) = COMMANDS.iter().position(has_name) else {
                    bail!("unknown command \"{name}\"");
                };
                if self.version >= "4" && first.is_some_and(|kind| kind != KINDS[family]) {
                    bail!("WRONGTYPE, key: {}", text(key));
                }
                if args.last().is_some_and(|it| it == b"slow") {
                    thread::sleep(SLOW_WRITE);
                }
                self.ask(name, (stored(KINDS[family], key), args))?
            }
        })
    }
}
