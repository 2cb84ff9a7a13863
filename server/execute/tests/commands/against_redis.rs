//! Runs the case files and random command lines on both Redis 7 and this crate. Anything that needs a server
//! (transactions, databases, several clients) is compared by the node's tests.
//!
//! `TANDEM_SEED=n` adds a run with another seed.

mod streams;

use std::collections::VecDeque;
use streams::STREAMS;
use tandem_execute::CopyRequest;
use tandem_execute::testing::{self, Site, Step, shown, steps};
use tandem_proto::Protocol;
use tandem_proto::value::decode;
use tandem_support::reference::Redis;
use tandem_support::reference::generator::{Generator, PATTERNS};
use tandem_support::reference::replies::{agree_encoded, is_inexact, lookup_name, whole};

/// Random lines of one run.
const LINES: usize = 6000;
/// Earlier lines that a failure shows.
const SHOWN_MAX: usize = 25;
/// Lines after which both databases are reset.
const ROUND_LINES: usize = 400;

#[test]
#[ignore = "needs redis-server"]
fn case_files_are_what_redis_answers() {
    let mut redis = Redis::start();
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
    ] {
        for step in steps(file) {
            match step {
                Step::Begin(_) => redis.begin(Protocol::Resp2),
                Step::Resp3 => redis.begin(Protocol::Resp3),
                Step::Command { line, reply } => {
                    let got = shown(&redis.run(&testing::split(&line)));
                    let known = line.starts_with("OBJECT REFCOUNT");
                    assert!(
                        got == reply || known,
                        "{line} expects {reply}, Redis returns {got}"
                    );
                }
            }
        }
    }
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
        let restore = [testing::split("RESTORE k 0"), vec![payload]].concat();
        assert_eq!(shown(&redis.run(&restore)), "+OK", "{question}");
        let theirs = redis.run(&testing::split(question));
        assert_eq!(shown(&theirs), shown(&site.run(question)));
    }
}

#[test]
#[ignore = "needs redis-server"]
fn random_lines_are_answered_alike_in_resp2() {
    compare_random(Protocol::Resp2, 0x7461_6e64_656d_0002);
}

#[test]
#[ignore = "needs redis-server"]
fn random_lines_are_answered_alike_in_resp3() {
    compare_random(Protocol::Resp3, 0x7461_6e64_656d_0003);
}

#[test]
#[ignore = "needs redis-server"]
fn streams_are_answered_alike() {
    let mut redis = Redis::start();
    for (protocol, seed) in [
        (Protocol::Resp2, 0x7461_6e64),
        (Protocol::Resp3, 0x656d_0003),
    ] {
        compare_run(&mut redis, protocol, seed, Generator::new(seed, STREAMS));
    }
}

fn compare_random(protocol: Protocol, seed: u64) {
    let mut redis = Redis::start();
    let asked = std::env::var("TANDEM_SEED").ok();
    let more = asked.map(|seed| seed.parse().expect("TANDEM_SEED is a number"));
    for seed in [Some(seed), more].into_iter().flatten() {
        compare_run(&mut redis, protocol, seed, Generator::new(seed, PATTERNS));
    }
}

fn compare_run(redis: &mut Redis, protocol: Protocol, seed: u64, mut generator: Generator) {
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
        if names_other_database(&args) {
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
