//! Runs the case files and random command lines on both a real server and this crate. Anything that needs a server
//! (transactions, databases, several clients) is compared by the node's tests.
//!
//! `TANDEM_SEED=n` adds a run with another seed.

mod streams;

use crate::site::{Site, Step, shown, split, steps};
use std::collections::VecDeque;
use streams::STREAMS;
use tandem_execute::CopyRequest;
use tandem_proto::Protocol;
use tandem_proto::value::decode;
use tandem_support::reference::Redis;
use tandem_support::reference::generator::Generator;
use tandem_support::reference::patterns::{PATTERNS, VALKEY_PATTERNS};
use tandem_support::reference::replies::{
    agree_encoded, is_disputed, is_inexact, lookup_name, whole,
};

/// Random lines of one run.
const LINES: usize = 6000;
/// Earlier lines that a failure shows.
const SHOWN_MAX: usize = 25;
/// Lines after which both databases are reset.
const ROUND_LINES: usize = 400;
/// Beginnings of the lines in case files that Redis 8 answers otherwise. Tandem answers as Valkey, Pika or Redis 7 does.
const DELIBERATE: &[&str] = &[
    "OBJECT REFCOUNT",
    "OBJECT ENCODING k",
    "HSCAN h \" 0\"",
    "HSCAN h -1",
    "GEOPOS g ne",
    "SORT blanks",
    "DELIFEQ",
    "DELVX",
    "PKSETEXAT",
];

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn case_files_are_what_redis_answers() {
    let mut redis = Redis::start_current(&[]);
    let mut wrong = Vec::new();
    for file in [
        include_str!("../cases/string.txt"),
        include_str!("../cases/bitmap.txt"),
        include_str!("../cases/counter.txt"),
        include_str!("../cases/hash.txt"),
        include_str!("../cases/keys.txt"),
        include_str!("../cases/set.txt"),
        include_str!("../cases/list.txt"),
        include_str!("../cases/zset.txt"),
        include_str!("../cases/geo.txt"),
        include_str!("../cases/sort.txt"),
        include_str!("../cases/dump.txt"),
        include_str!("../cases/redis8.txt"),
    ] {
        for step in steps(file) {
            match step {
                Step::Begin(_) => redis.begin(Protocol::Resp2),
                Step::Resp3 => redis.begin(Protocol::Resp3),
                Step::Command { line, reply } => {
                    let args = split(&line);
                    if is_disputed(&args) {
                        continue;
                    }
                    let got = shown(&redis.run(&args));
                    let known = DELIBERATE.iter().any(|start| line.starts_with(start));
                    if got != reply && !known {
                        wrong.push(format!("{line} expects {reply}, Redis returns {got}"));
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
#[ignore = "needs redis-server"]
fn redis_restores_what_tandem_dumps() {
    let mut redis = Redis::start();
    let long = "x".repeat(70_000);
    for (fill, question) in [
        ("SET k hello", "GET k"),
        (&format!("SET k {long}"), "GET k"),
        (&format!("RPUSH k b a b {long}"), "LRANGE k 0 -1"),
        ("SADD k b a 1", "SMISMEMBER k a b 1 2"),
        ("HSET k f v g w", "HMGET k f g h"),
        ("ZADD k 1.5 a -inf b 3 c", "ZRANGE k 0 -1 WITHSCORES"),
    ] {
        let mut site = Site::new();
        site.run(fill);
        let dumped = site.run("DUMP k");
        let (value, _) = decode(&dumped).expect("a reply").expect("a whole reply");
        let payload = value.as_bytes().expect("a payload").to_vec();
        redis.begin(Protocol::Resp2);
        let restore = [split("RESTORE k 0"), vec![payload]].concat();
        assert_eq!(shown(&redis.run(&restore)), "+OK", "{question}");
        let theirs = redis.run(&split(question));
        assert_eq!(shown(&theirs), shown(&site.run(question)));
    }
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn random_lines_are_answered_alike_in_resp2() {
    compare_random(Protocol::Resp2, 0x7461_6e64_656d_0002);
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn random_lines_are_answered_alike_in_resp3() {
    compare_random(Protocol::Resp3, 0x7461_6e64_656d_0003);
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn streams_are_answered_alike() {
    let mut redis = Redis::start_current(&[]);
    for (protocol, seed) in [
        (Protocol::Resp2, 0x7461_6e64),
        (Protocol::Resp3, 0x656d_0003),
    ] {
        compare_run(&mut redis, protocol, seed, STREAMS, is_disputed);
    }
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn what_only_valkey_has_is_answered_alike() {
    // The errors of malformed lines are worded as in Redis.
    let is_malformed = |args: &[Vec<u8>]| {
        let is_word = |(word, arg): (&str, &Vec<u8>)| {
            word.as_bytes() == arg || matches!(word, "K" | "F" | "V" | "O" | "S")
        };
        !VALKEY_PATTERNS.iter().any(|pattern| {
            pattern.split(' ').count() == args.len() && pattern.split(' ').zip(args).all(is_word)
        })
    };
    let mut valkey = Redis::start_valkey(&[]);
    for (protocol, seed) in [(Protocol::Resp2, 2), (Protocol::Resp3, 3)] {
        compare_run(&mut valkey, protocol, seed, VALKEY_PATTERNS, is_malformed);
    }
}

fn compare_random(protocol: Protocol, seed: u64) {
    let mut redis = Redis::start_current(&[]);
    let asked = std::env::var("TANDEM_SEED").ok();
    let more = asked.map(|seed| seed.parse().expect("TANDEM_SEED is a number"));
    for seed in [Some(seed), more].into_iter().flatten() {
        compare_run(&mut redis, protocol, seed, PATTERNS, is_disputed);
    }
}

fn compare_run(
    redis: &mut Redis,
    protocol: Protocol,
    seed: u64,
    patterns: &[&'static str],
    is_left_out: impl Fn(&[Vec<u8>]) -> bool,
) {
    let mut generator = Generator::new(seed, patterns);
    let mut site = Site::new();
    let mut recent: VecDeque<String> = VecDeque::new();
    for number in 0..LINES {
        if number % ROUND_LINES == 0 {
            site = Site::new();
            site.protocol = protocol;
            recent.clear();
            redis.begin(protocol);
        }
        let args = generator.command();
        if names_other_database(&args) || is_left_out(&args) {
            continue;
        }
        let text: Vec<String> = args
            .iter()
            .map(|arg| arg.escape_ascii().to_string())
            .collect();
        if recent.len() == SHOWN_MAX {
            recent.pop_front();
        }
        recent.push_back(text.join(" "));
        site.wall_ms = redis.time_ms();
        let theirs = redis.run(&args);
        let ours = site.run_args(&args);
        assert!(
            agree_encoded(&args, &ours, &theirs),
            "seed {seed}, line {number}\n  ours  {}\n  Redis {}\nafter\n{}",
            shown(&ours),
            shown(&theirs),
            recent.make_contiguous().join("\n")
        );
        if is_inexact(&args, &whole(&ours), &whole(&theirs)) {
            let forget = [b"DEL".to_vec(), args[1].clone()];
            redis.run(&forget);
            site.run_args(&forget);
        }
    }
}

/// COPY to another database is implemented in the node.
fn names_other_database(args: &[Vec<u8>]) -> bool {
    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    let request = CopyRequest::parse(lookup_name(args[0]).id, &args);
    request.is_some_and(|one| one.database.is_some_and(|n| n != 0))
}
