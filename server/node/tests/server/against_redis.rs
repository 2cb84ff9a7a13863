//! Runs random commands of several clients on both Redis and this server: transactions, watched keys, databases, and
//! keyspace-wide commands. Single commands are compared in the execute crate.

use super::support::{Client, Site, primary_with_replica, simple};
use std::collections::VecDeque;
use tandem_proto::value::Value;
use tandem_support::reference::Redis;
use tandem_support::reference::generator::Generator;
use tandem_support::reference::patterns;
use tandem_support::reference::replies::{
    agree, agree_encoded, is_disputed, is_inexact, lookup_name, whole,
};

/// Random lines of one run.
const LINES: usize = 8000;
/// Lines after which both servers are reset.
const ROUND_LINES: usize = 400;
/// Earlier lines that a failure shows.
const SHOWN_MAX: usize = 25;
/// Clients, of which the first is the busiest.
const CLIENTS: usize = 3;

/// Command patterns in the syntax of the generator.
const PATTERNS: &[&str] = &[
    "MULTI",
    "MULTI",
    "MULTI",
    "MULTI",
    "EXEC",
    "EXEC",
    "EXEC",
    "EXEC",
    "EXEC",
    "EXEC",
    "DISCARD",
    "WATCH K",
    "WATCH K",
    "WATCH K K",
    "UNWATCH",
    "SELECT 0",
    "SELECT 0",
    "SELECT 1",
    "SELECT 16",
    "SELECT I",
    "COPY K K DB 1",
    "MOVE K 1",
    "MOVE K 0",
    "COPY K K DB 0 REPLACE",
    "KEYS *",
    "KEYS [^a-c]*",
    "SCAN 0 COUNT 1000",
    "SCAN 0 TYPE hash COUNT 1000",
    "SCAN 0 MATCH ? COUNT 1000",
    "SCAN I",
    "RANDOMKEY",
    "FLUSHDB",
    "FLUSHDB now",
    "FLUSHALL ASYNC",
    "PING",
    "PING V",
    "ECHO V",
    "CLIENT SETNAME F",
    "CLIENT GETNAME",
    "CLIENT NO-EVICT on",
];

/// One client, connected to both servers.
struct Twin {
    ours: Client,
    theirs: Client,
    /// The commands that EXEC will run.
    queued: Vec<Vec<Vec<u8>>>,
}

impl Twin {
    fn connect(ours: u16, theirs: u16) -> Self {
        Self {
            ours: Client::connect(ours),
            theirs: Client::connect(theirs),
            queued: Vec::new(),
        }
    }

    /// Resets both connections.
    fn begin(&mut self, version: &str) {
        self.queued.clear();
        for line in [&["RESET"][..], &["HELLO", version]] {
            self.ours.call_bytes(line);
            self.theirs.call_bytes(line);
        }
    }

    /// Runs a command on both servers. Returns whether float rounding may make their data differ from now on. `Err` has
    /// the two replies if they differ.
    fn run(&mut self, args: &[Vec<u8>]) -> Result<bool, (Value, Value)> {
        let (ours, theirs) = (self.ours.call_bytes(args), self.theirs.call_bytes(args));
        let is_alike = agree_encoded(args, &ours, &theirs);
        let (ours, theirs) = (whole(&ours), whole(&theirs));
        let is = |name: &str| args[0].eq_ignore_ascii_case(name.as_bytes());
        if ours == simple("QUEUED") {
            self.queued.push(args.to_vec());
        } else if let (true, Value::Array(ours), Value::Array(theirs)) =
            (is("EXEC"), &ours, &theirs)
        {
            let steps = std::mem::take(&mut self.queued);
            assert_eq!((ours.len(), theirs.len()), (steps.len(), steps.len()));
            let mut differs = false;
            for (step, (ours, theirs)) in steps.iter().zip(ours.iter().zip(theirs)) {
                if !agree(step, ours, theirs) {
                    return Err((ours.clone(), theirs.clone()));
                }
                differs |= is_inexact(step, ours, theirs);
            }
            return Ok(differs);
        } else if ours.as_error().is_none() && (is("EXEC") || is("DISCARD"))
            || ours
                .as_error()
                .is_some_and(|text| text.starts_with("EXECABORT"))
        {
            self.queued.clear();
        }
        if is_alike {
            return Ok(is_inexact(args, &ours, &theirs));
        }
        Err((ours, theirs))
    }
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn several_clients_are_answered_alike_in_resp2() {
    compare(&Site::start(&[]), &[], "2", 0x7461_6e64_656d_0004);
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn several_clients_are_answered_alike_in_resp3() {
    compare(&Site::start(&[]), &[], "3", 0x7461_6e64_656d_0005);
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn the_primary_of_a_quorum_answers_alike() {
    let voters = crate::quorum::group(&[]);
    // It refuses writes to two databases at once.
    compare(
        &voters[0],
        &["MOVE K", "SELECT 1", "SELECT I", " DB 1"],
        "2",
        0x7461_6e64_656d_0006,
    );
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn a_replica_answers_like_one_of_redis() {
    const SEED: u64 = 0x7461_6e64_656d_0007;
    let (primary, replica) = primary_with_replica(&[]);
    let redis = Redis::start_current(&["--repl-diskless-sync-delay", "0"]);
    let directory = tempfile::tempdir().unwrap();
    let follower = Redis::start_current(&["--dir", directory.path().to_str().unwrap()]);
    Client::connect(follower.port).ok(&["REPLICAOF", "127.0.0.1", &redis.port.to_string()]);
    let mut writer = Twin::connect(primary.port, redis.port);
    let mut reader = Twin::connect(replica.port, follower.port);
    let waits = ["XREAD BLOCK 1 STREAMS K $", "XREAD BLOCK 1 STREAMS K 0"];
    let mut generator = Generator::new(SEED, &[patterns::PATTERNS, &waits].concat());
    let words = |line: &str| -> Vec<Vec<u8>> { line.split(' ').map(Vec::from).collect() };
    let mut is_over = true;
    for number in 0..LINES / 2 {
        let is_new_round = is_over || number % ROUND_LINES == 0;
        let args = if is_new_round {
            words("FLUSHALL")
        } else {
            generator.command()
        };
        if is_disputed(&args) {
            continue;
        }
        let run = |twin: &mut Twin, args: &[Vec<u8>]| {
            twin.run(args).unwrap_or_else(|(ours, theirs)| {
                let text = args.join(&b' ').escape_ascii().to_string();
                panic!("seed {SEED}, line {number}: {text}\n  ours  {ours:?}\n  Redis {theirs:?}")
            })
        };
        is_over = run(&mut reader, &args);
        if lookup_name(&args[0]).is_write() {
            is_over |= run(&mut writer, &args);
            run(&mut writer, &words("WAIT 1 0"));
        }
    }
}

/// Leaves out the patterns that contain one of the `omitted` texts.
fn compare(site: &Site, omitted: &[&str], version: &str, seed: u64) {
    let redis = Redis::start_current(&[]);
    let mut clients = [(); CLIENTS].map(|()| Twin::connect(site.port, redis.port));
    let mut patterns = [patterns::PATTERNS, PATTERNS].concat();
    patterns.retain(|it| !omitted.iter().any(|text| it.contains(text)));
    let mut generator = Generator::new(seed, &patterns);
    let mut recent: VecDeque<String> = VecDeque::new();
    let mut is_over = true;
    for number in 0..LINES {
        if is_over || number % ROUND_LINES == 0 {
            for client in &mut clients {
                client.begin(version);
            }
            assert!(clients[0].run(&[b"FLUSHALL".to_vec()]).is_ok());
            recent.clear();
            is_over = false;
        }
        let args = generator.command();
        if is_disputed(&args) {
            continue;
        }
        let who = generator.below(CLIENTS * 2).saturating_sub(CLIENTS);
        let text: Vec<String> = args
            .iter()
            .map(|arg| arg.escape_ascii().to_string())
            .collect();
        recent.push_back(format!("{who}: {}", text.join(" ")));
        if recent.len() > SHOWN_MAX {
            recent.pop_front();
        }
        is_over = clients[who].run(&args).unwrap_or_else(|(ours, theirs)| {
            panic!(
                "seed {seed}, line {number}\n  ours  {ours:?}\n  Redis {theirs:?}\nafter\n{}",
                recent.make_contiguous().join("\n")
            )
        });
    }
}
