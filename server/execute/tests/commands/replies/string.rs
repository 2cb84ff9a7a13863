//! Tests of strings.

use crate::site::{Site, run_cases, shown};

#[test]
fn strings_answer_as_redis_does() {
    let (commands, _) = run_cases(include_str!("../../cases/string.txt"));
    assert!(commands > 300, "{commands} commands");
}

/// The cases are the answers of Redis 8.8, except where their title names Valkey 9.1.
#[test]
fn newer_commands_answer_as_redis_8_does() {
    let (commands, _) = run_cases(include_str!("../../cases/redis8.txt"));
    assert!(commands > 200, "{commands} commands");
}

#[test]
fn a_bad_digest_is_refused_before_the_old_value_is_returned() {
    let mut site = Site::new();
    site.run("SET k old");
    let reply = shown(&site.run("SET k new IFDNE 12 GET"));
    assert_eq!(reply, "-ERR must be exactly 16 hexadecimal characters");
    assert_eq!(shown(&site.run("GET k")), "$3|old");
}
