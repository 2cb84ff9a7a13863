//! Tests of sets.

use crate::site::{Site, run_cases, shown, texts};
use std::collections::BTreeSet;

#[test]
fn sets_answer_as_redis_does() {
    let (commands, _) = run_cases(include_str!("../../cases/set.txt"));
    assert!(commands > 200, "{commands} commands");
}

#[test]
fn an_existing_member_is_written_again_only_with_several_masters() {
    let mut site = Site::new();
    site.run("SADD s a");
    assert_eq!(shown(&site.run("SADD s a")), ":0");
    assert_eq!(site.sequence, 1, "a single master writes no record");
    site.concurrency = tandem_merge::Concurrency::AfterFailover;
    assert_eq!(shown(&site.run("SADD s a")), ":0");
    assert_eq!(site.sequence, 2, "one of several masters writes a record");
}

#[test]
fn spop_returns_what_it_removes() {
    let mut site = Site::new();
    let all: BTreeSet<String> = (0..100).map(|n| format!("m{n}")).collect();
    let line = all.iter().cloned().collect::<Vec<_>>().join(" ");
    site.run(&format!("SADD s {line}"));
    let mut gone = BTreeSet::new();
    for (count, left) in [(1, 99), (30, 69), (68, 1), (5, 0)] {
        let popped = texts(&site.value(&format!("SPOP s {count}")));
        for member in popped {
            let asked = shown(&site.run(&format!("SISMEMBER s {member}")));
            assert_eq!(asked, ":0", "{member} is gone");
            assert!(gone.insert(member), "returned once");
        }
        assert_eq!(shown(&site.run("SCARD s")), format!(":{left}"));
    }
    assert_eq!(gone, all);
}

#[test]
fn srandmember_can_choose_every_subset() {
    let mut site = Site::new();
    site.run("SADD s a b c d");
    let mut chosen = BTreeSet::new();
    for _ in 0..300 {
        chosen.insert(texts(&site.value("SRANDMEMBER s 2")));
    }
    assert_eq!(chosen.len(), 6, "the pairs of four members");
}

#[test]
fn the_encoding_is_the_one_that_redis_would_choose() {
    let mut site = Site::new();
    for (line, encoding) in [
        ("SADD i 1 -2 3", "intset"),
        ("SADD i x", "listpack"),
        (&*format!("SADD i {}", "x".repeat(65)), "hashtable"),
    ] {
        site.run(line);
        let reply = shown(&site.run("OBJECT ENCODING i"));
        assert!(reply.ends_with(encoding), "{line}: {reply}");
    }
}

#[test]
fn unions_and_differences_are_counted() {
    let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    Site::new().check(&[
        ("SADD s a b c", ":3"),
        ("SADD t c d", ":2"),
        ("SUNIONCARD 3 s none t", ":4"),
        ("SUNIONCARD 2 s t LIMIT 3", ":3"),
        ("SUNIONCARD 2 s t LIMIT 0 APPROX", ":4"),
        ("SUNIONCARD 1 none APPROX", ":0"),
        ("SUNIONCARD 1 s LIMIT", "-ERR syntax error"),
        ("SDIFFCARD 3 s none t", ":2"),
        ("SDIFFCARD 2 s t LIMIT 1", ":1"),
        ("SDIFFCARD 2 s s", ":0"),
        ("SDIFFCARD 2 s t APPROX", "-ERR syntax error"),
        ("SET text v", "+OK"),
        ("SUNIONCARD 2 s text LIMIT 1", wrong_type),
        ("SDIFFCARD 2 none text", wrong_type),
    ]);
}

#[test]
fn an_approximate_union_counts_as_a_hyperloglog_does() {
    let mut site = Site::new();
    for (key, numbers) in [("s", 0..1500), ("t", 1000..2500)] {
        let members: Vec<String> = numbers.map(|number: u32| number.to_string()).collect();
        site.run(&format!("SADD {key} {}", members.join(" ")));
        site.run(&format!("PFADD log {}", members.join(" ")));
    }
    let estimate = shown(&site.run("PFCOUNT log"));
    site.check(&[
        ("SUNIONCARD 2 s t", ":2500"),
        ("SUNIONCARD 2 s t APPROX", &estimate),
        ("SUNIONCARD 2 s t APPROX LIMIT 700", ":700"),
    ]);
}
