//! Tests of sorted sets.

use crate::site::{Site, run_cases, shown};
use tandem_proto::Protocol;

#[test]
fn sorted_sets_answer_as_redis_does() {
    let (commands, _) = run_cases(include_str!("../../cases/zset.txt"));
    assert!(commands > 380, "{commands} commands");
}

/// Redis 7.0, which checks the case files, does not know the option.
#[test]
fn ranks_come_with_their_scores() {
    let mut site = Site::new();
    site.run("ZADD z 1 a 2.5 b");
    let arity = "-ERR wrong number of arguments for 'zrank' command";
    site.check(&[
        ("ZRANK z b WITHSCORE", "*2|:1|$3|2.5"),
        ("ZREVRANK z b withscore", "*2|:0|$3|2.5"),
        ("ZRANK z x WITHSCORE", "*-1"),
        ("ZRANK nothing a WITHSCORE", "*-1"),
        ("ZRANK z a FOO", "-ERR syntax error"),
        ("ZRANK z a WITHSCORE x", arity),
    ]);
    site.protocol = Protocol::Resp3;
    assert_eq!(shown(&site.run("ZRANK z b WITHSCORE")), "*2|:1|,2.5");
}

#[test]
fn scores_are_written_in_their_shortest_form() {
    let mut site = Site::new();
    for (score, text) in [
        ("0.1", "0.1"),
        ("3.3333333333333335", "3.3333333333333335"),
        ("1e300", "1e+300"),
    ] {
        site.run(&format!("ZADD z {score} m"));
        let reply = shown(&site.run("ZSCORE z m"));
        assert_eq!(reply, format!("${}|{text}", text.len()));
        let scanned = shown(&site.run("ZSCAN z 0"));
        assert!(scanned.ends_with(text), "{scanned}");
    }
}

#[test]
fn an_unchanged_score_is_written_again_only_if_concurrency_is_possible() {
    let mut site = Site::new();
    site.run("ZADD z 1 a");
    for line in ["ZADD z 1 a", "ZADD z CH 1 a", "ZADD z INCR 0 a"] {
        site.run(line);
        assert_eq!(site.sequence, 1, "{line}");
    }
    site.concurrency = tandem_merge::Concurrency::AfterFailover;
    site.run("ZADD z 1 a");
    assert_eq!(site.sequence, 2);
}
