//! Tests of keys.

use crate::site::{Site, run_cases, shown, split};
use tandem_execute::{CopyRequest, copy_across};
use tandem_merge::{Concurrency, Deadline, Objects};
use tandem_proto::CommandId;

#[test]
fn keys_answer_as_redis_does() {
    let (commands, _) = run_cases(include_str!("../../cases/keys.txt"));
    assert!(commands > 250, "{commands} commands");
}

#[test]
fn sort_answers_as_redis_does() {
    let (commands, _) = run_cases(include_str!("../../cases/sort.txt"));
    assert!(commands > 90, "{commands} commands");
}

#[test]
fn sort_refuses_a_result_beyond_the_record_limit_before_copying_it() {
    let mut site = Site::new();
    site.run(&format!("RPUSH l{}", " 1".repeat(3_000)));
    site.run("SETRANGE v1 1000000 x");
    for gets in ["GET v*".to_owned(), "GET none ".repeat(1_000)] {
        let reply = shown(&site.run(&format!("SORT l {gets} STORE d")));
        assert!(
            reply.starts_with("-ERR this write is a record of 6"),
            "{reply}"
        );
    }
}

/// Copies from the database of one site to that of another, and returns the reply.
fn copy_between(from: &Site, to: &mut Site, line: &str) -> String {
    let args = split(line);
    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    let request = CopyRequest::parse(CommandId::Copy, &args).expect("a valid COPY");
    let mut source = from.draft();
    let reply = to.with_draft(|target, reply| copy_across(&request, &mut source, target, reply));
    shown(&reply)
}

#[test]
fn a_copy_request_names_its_target_database() {
    let request = |line: &str| {
        let args = split(line);
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        CopyRequest::parse(CommandId::Copy, &args).map(|one| (one.database, one.replaces))
    };
    assert_eq!(request("COPY a b"), Some((None, false)));
    assert_eq!(request("COPY a b REPLACE"), Some((None, true)));
    assert_eq!(request("COPY a b DB 3"), Some((Some(3), false)));
    assert_eq!(request("COPY a b replace db -1"), Some((Some(-1), true)));
    for refused in [
        "COPY a",
        "COPY a b DB",
        "COPY a b DB x",
        "COPY a b FOO",
        "COPY a b DB 3000000000",
    ] {
        assert_eq!(request(refused), None, "{refused}");
    }
}

#[test]
fn copy_to_another_database_keeps_value_and_expiry() {
    let (mut one, mut two) = (Site::new(), Site::new());
    one.run("SET s v EX 100");
    one.run("INCRBY n 5");
    one.run("HSET h f v g w");
    one.run("EXPIRE h 200");
    two.run("SET busy x");
    for (line, reply) in [
        ("COPY s s DB 1", ":1"),
        ("COPY s s DB 1", ":0"),
        ("COPY n n DB 1", ":1"),
        ("COPY h h DB 1", ":1"),
        ("COPY h busy DB 1", ":0"),
        ("COPY h busy DB 1 REPLACE", ":1"),
        ("COPY nothing busy DB 1 REPLACE", ":0"),
    ] {
        assert_eq!(copy_between(&one, &mut two, line), reply, "{line}");
    }
    two.check(&[
        ("GET s", "$1|v"),
        ("TTL s", ":100"),
        ("INCR n", ":6"),
        ("TTL n", ":-1"),
        ("HLEN h", ":2"),
        ("HGET h g", "$1|w"),
        ("TTL h", ":200"),
        ("TYPE busy", "+hash"),
        ("HGET busy f", "$1|v"),
    ]);
    assert_eq!(shown(&one.run("GET n")), "$1|5");
}

#[test]
fn copying_a_persistent_key_removes_the_expiry_of_the_target() {
    let (mut one, mut two) = (Site::new(), Site::new());
    one.run("SET s v");
    one.run("HSET h f v");
    two.run_all(&["SET s x EX 10", "SET h x EX 10"]);
    assert_eq!(copy_between(&one, &mut two, "COPY s s DB 1 REPLACE"), ":1");
    assert_eq!(copy_between(&one, &mut two, "COPY h h DB 1 REPLACE"), ":1");
    assert_eq!(shown(&two.run("TTL s")), ":-1");
    assert_eq!(shown(&two.run("TTL h")), ":-1");
}

#[test]
fn time_left_runs_down_and_rounds_as_in_redis() {
    let mut site = Site::new();
    let mut run = |line: &str| shown(&site.run(line));
    run("SET k v PX 10000");
    for (pass, ttl, pttl) in [
        ("@0", 10, 10_000),
        ("@499", 10, 9501),
        ("@2", 9, 9499),
        ("@9000", 0, 499),
    ] {
        run(pass);
        assert_eq!(run("TTL k"), format!(":{ttl}"));
        assert_eq!(run("PTTL k"), format!(":{pttl}"));
    }
    run("@500");
    assert_eq!(run("TTL k"), ":-2");
}

/// The site also checks that the fast path and the draft have the same effects.
#[test]
fn writes_repeat_the_deadline_only_if_concurrency_is_possible() {
    let writes = [
        "INCR k",
        "APPEND k v",
        "HSET k f v",
        "HINCRBY k f 1",
        "SADD k a",
        "ZADD k 1 a",
        "RPUSH k a",
        "XADD k * f v",
    ];
    for concurrency in [Concurrency::Excluded, Concurrency::AfterFailover] {
        for write in writes {
            let mut site = Site::without_generations();
            site.concurrency = concurrency;
            site.run_all(&[write, "EXPIRE k 100", "EXPIRE k 10", write]);
            let object = site.table.object(b"k").expect("the key");
            let is_repeated = Deadline::of(object.deadline()).is_repeated();
            assert_eq!(is_repeated, concurrency.is_possible(), "{write}");
            // Most of these are refused, and must then have no effect.
            site.run_all(&writes);
            site.check(&[("PTTL k", ":10000"), ("SET k v EX 5", "+OK")]);
            site.run("@5001");
            site.check(&[("EXISTS k", ":0")]);
        }
    }
}
