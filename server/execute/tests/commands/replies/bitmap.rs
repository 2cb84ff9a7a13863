//! Tests of the bits of strings.

use crate::site::{Site, run_cases, shown};
use tandem_merge::Concurrency;

#[test]
fn bits_answer_as_redis_does() {
    let (commands, _) = run_cases(include_str!("../../cases/bitmap.txt"));
    assert!(commands > 90, "{commands} commands");
}

#[test]
fn a_bit_beyond_the_record_limit_is_refused_before_allocating() {
    let mut site = Site::new();
    let reply = shown(&site.run("SETBIT k 4294967295 1"));
    assert!(
        reply.starts_with("-ERR this write is a record of"),
        "{reply}"
    );
    assert_eq!(shown(&site.run("EXISTS k")), ":0");
}

#[test]
fn an_unchanged_bit_is_written_only_if_writes_can_be_concurrent() {
    let mut site = Site::new();
    site.run("SETBIT k 7 1");
    let sequence = site.sequence;
    site.run("SETBIT k 7 1");
    assert_eq!(site.sequence, sequence);
    site.concurrency = Concurrency::AfterFailover;
    site.run("SETBIT k 7 1");
    assert_eq!(site.sequence, sequence + 1);
}
