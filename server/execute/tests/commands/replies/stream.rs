//! Tests of streams that the comparison with Redis does not cover.

use crate::site::{Site, WALL_MS, run_cases, shown, split};
use tandem_merge::{Concurrency, Kind};

/// Creates a site with a stream `s` of `count` entries, all of which are pending for `ann` in the group `g`.
fn site_with_pending(count: u64) -> Site {
    let mut site = Site::new();
    for ms in 1..=count {
        site.run(&format!("XADD s {ms} f v"));
    }
    site.run("XGROUP CREATE s g 0");
    site.run("XREADGROUP GROUP g ann STREAMS s >");
    site
}

/// The replies are those of Redis 8.8.
#[test]
fn commands_newer_than_redis_7_reply_as_in_redis() {
    let (commands, _) = run_cases(include_str!("../../cases/stream.txt"));
    assert!(commands > 100, "only {commands} commands");
}

#[test]
fn only_deletions_by_id_raise_the_greatest_deleted_id() {
    let mut site = site_with_pending(4);
    site.run("XACK s g 3");
    for (line, id) in [
        ("XDELEX s IDS 2 1 9", "1-0"),
        ("XDELEX s ACKED IDS 1 4", "1-0"),
        ("XTRIM s MINID 4 ACKED", "1-0"),
        ("XACKDEL s g IDS 2 4 2", "4-0"),
    ] {
        site.run(line);
        let info = shown(&site.run("XINFO STREAM s"));
        assert!(
            info.contains(&format!("max-deleted-entry-id|$3|{id}")),
            "{line}: {info}"
        );
    }
}

#[test]
fn limit_counts_only_the_entries_that_acked_removes() {
    let mut site = site_with_pending(5);
    site.run("XACK s g 3 4 5");
    assert_eq!(shown(&site.run("XTRIM s MAXLEN ~ 0 LIMIT 2 ACKED")), ":2");
    assert_eq!(
        shown(&site.run("XDELEX s IDS 5 1 2 3 4 5")),
        "*5|:1|:1|:-1|:-1|:1"
    );
}

#[test]
fn a_stream_without_entries_remembers_its_last_id() {
    let mut site = Site::new();
    site.run_all(&[
        "XADD s 5-1 f v",
        "XADD s 5-2 f v",
        "XTRIM s MAXLEN 0",
        "XADD s MAXLEN 0 6-1 f v",
    ]);
    assert_eq!(shown(&site.run("XLEN s")), ":0");
    assert_eq!(shown(&site.run("EXISTS s")), ":1");
    assert_eq!(shown(&site.run("XADD s 6-* f v")), "$3|6-2");
    let refusal = shown(&site.run("XADD s 6-2 f v"));
    assert!(
        refusal.starts_with("-ERR The ID specified in XADD is equal or smaller"),
        "{refusal}"
    );
}

#[test]
fn ids_of_several_masters_differ_in_the_same_millisecond() {
    let mut site = Site::new();
    site.concurrency = Concurrency::Always;
    let first = shown(&site.run("XADD s * f v"));
    let second = shown(&site.run("XADD s * f v"));
    let number = |id: &str| {
        id.rsplit('-')
            .next()
            .and_then(|text| text.parse::<u64>().ok())
    };
    assert_eq!(number(&first), Some(1));
    assert_eq!(number(&second), Some(1 << 32 | 1));
}

#[test]
fn entries_are_in_the_order_of_their_ids() {
    let mut site = Site::new();
    for ms in 0..2000 {
        site.run(&format!("XADD s {}-1 f v", 250 + 3 * ms));
    }
    assert_eq!(shown(&site.run("XLEN s")), ":2000");
    for (line, ids) in [
        ("XRANGE s 255 259", ["256-1", "259-1"]),
        ("XREVRANGE s + - COUNT 2", ["6247-1", "6244-1"]),
        ("XRANGE s (6241-1 +", ["6244-1", "6247-1"]),
    ] {
        let reply = shown(&site.run(line));
        let at = ids.map(|id| reply.find(id).unwrap_or_else(|| panic!("{line}: {reply}")));
        assert!(at.is_sorted(), "{line}: {reply}");
        assert_eq!(reply.matches("-1").count(), 2, "{line}: {reply}");
    }
}

#[test]
fn claim_delivers_the_longest_idle_entries_first_and_skips_deleted_ones() {
    let mut site = Site::new();
    for ms in 1..=5 {
        site.run(&format!("XADD c {ms} f v"));
    }
    site.run("XGROUP CREATE c g 0");
    site.run("XREADGROUP GROUP g a COUNT 3 STREAMS c >");
    site.check(&[
        ("@10", ""),
        ("XCLAIM c g a 0 1 JUSTID", "*1|$3|1-0"),
        ("XDEL c 2", ":1"),
        ("@20", ""),
        (
            "XREADGROUP GROUP g b CLAIM 20 COUNT 1 STREAMS c >",
            "*1|*2|$1|c|*1|*4|$3|3-0|*2|$1|f|$1|v|:30|:1",
        ),
        (
            "XREADGROUP GROUP g b CLAIM 20 COUNT 2 NOACK STREAMS c >",
            "*1|*2|$1|c|*2|*4|$3|1-0|*2|$1|f|$1|v|:20|:1|*4|$3|4-0|*2|$1|f|$1|v|:0|:0",
        ),
        (
            "XPENDING c g - + 9",
            "*3|*4|$3|1-0|$1|b|:0|:2|*4|$3|2-0|$1|a|:30|:1|*4|$3|3-0|$1|b|:0|:2",
        ),
        (
            "XREADGROUP GROUP g a CLAIM 1 STREAMS c >",
            "*1|*2|$1|c|*1|*4|$3|5-0|*2|$1|f|$1|v|:0|:0",
        ),
        ("XREADGROUP GROUP g a CLAIM 1 STREAMS c >", "*-1"),
        (
            "XREADGROUP GROUP g a CLAIM 0 STREAMS c 2",
            "*1|*2|$1|c|*1|*2|$3|5-0|*2|$1|f|$1|v",
        ),
    ]);
}

/// Returns an integer field of XINFO STREAM.
fn info_field(site: &mut Site, key: &str, name: &str) -> u64 {
    let info = shown(&site.run(&format!("XINFO STREAM {key} FULL")));
    let mut rest = info.split('|').skip_while(|word| *word != name);
    rest.nth(1).expect(name)[1..].parse().expect(name)
}

#[test]
fn claim_takes_released_entries_first_in_the_order_of_release() {
    let mut site = site_with_pending(4);
    site.run_as_one(&["XNACK s g FAIL IDS 2 4 2", "XNACK s g FATAL IDS 1 3"]);
    site.run("XADD s IDMP p a * f v");
    let dump = site.value("DUMP s");
    let mut restore = split("RESTORE t 0");
    restore.push(dump.as_bytes().expect("a payload").to_vec());
    site.run_args(&restore);
    let [original, restored] = ["s", "t"].map(|key| site.run(&format!("XINFO STREAM {key} FULL")));
    assert_eq!(shown(&restored), shown(&original));
    for key in ["s", "t"] {
        assert_eq!(info_field(&mut site, key, "nacked-count"), 3);
        let line = format!("XREADGROUP GROUP g bob CLAIM 0 COUNT 4 STREAMS {key} >");
        let reply = shown(&site.run(&line));
        let ids: Vec<_> = reply.split('|').filter(|id| id.ends_with("-0")).collect();
        assert_eq!(ids, ["4-0", "2-0", "3-0", "1-0"]);
        assert_eq!(info_field(&mut site, key, "nacked-count"), 0);
        let pending = shown(&site.run(&format!("XPENDING {key} g 3 3 1")));
        assert_eq!(pending, format!("*1|*4|$3|3-0|$3|bob|:0|:{}", i64::MAX));
    }
}

#[test]
fn receipts_expire_and_later_ones_remove_them() {
    let mut site = Site::new();
    let first = site.run("XADD s MAXLEN 0 IDMP p a * f v");
    let elements = site.draft().element_count(b"s", Kind::Stream);
    for producer in 0..40 {
        site.run(&format!("XADD s MAXLEN 0 IDMPAUTO {producer} * f v"));
    }
    site.run("@99999");
    assert_eq!(site.run("XADD s IDMP p a * f v"), first);
    assert_eq!(info_field(&mut site, "s", "pids-tracked"), 41);
    site.run("@1");
    assert_eq!(info_field(&mut site, "s", "iids-tracked"), 0);
    for _ in 0..3 {
        assert_ne!(site.run("XADD s MAXLEN 0 IDMP p a * f v"), first);
        site.run("@100000");
    }
    assert_eq!(site.draft().element_count(b"s", Kind::Stream), elements);
    assert_eq!(info_field(&mut site, "s", "iids-added"), 44);
    assert_eq!(info_field(&mut site, "s", "iids-duplicates"), 1);
}

#[test]
fn only_new_pending_entries_make_a_consumer_active() {
    let mut site = Site::new();
    site.run_all(&[
        "XADD s 1 f v",
        "XADD s 2 f v",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g ann COUNT 1 STREAMS s >",
        "@10",
        "XREADGROUP GROUP g ann STREAMS s 0",
        "XREADGROUP GROUP g ann NOACK STREAMS s >",
    ]);
    assert_eq!(info_field(&mut site, "s", "seen-time"), WALL_MS + 10);
    assert_eq!(info_field(&mut site, "s", "active-time"), WALL_MS);
}

/// The lengths are those of Redis 8.8.
#[test]
fn approximate_trimming_removes_whole_steps() {
    let mut site = Site::new();
    for ms in 1..=350 {
        site.run(&format!("XADD s {ms} f v"));
    }
    site.check(&[
        ("XTRIM s MAXLEN ~ 251", ":0"),
        ("XTRIM s MAXLEN 320", ":30"),
        ("XTRIM s MAXLEN ~ 0 LIMIT 69", ":0"),
        ("XTRIM s MINID ~ 150", ":70"),
        ("XADD s MAXLEN ~ 100 351 f v", "$5|351-0"),
        ("XLEN s", ":151"),
        ("XTRIM s MAXLEN ~ 0", ":151"),
    ]);
    for _ in 0..5 {
        site.run(&format!("XADD large MAXLEN ~ 2 * f {}", "v".repeat(5000)));
    }
    assert_eq!(shown(&site.run("XLEN large")), ":2");
}

#[test]
fn a_small_oldest_entry_does_not_delay_the_trimming_of_large_ones() {
    let mut site = Site::new();
    site.run("XADD s 1 f v");
    for ms in 2..10 {
        site.run(&format!("XADD s MAXLEN ~ 2 {ms} f {}", "v".repeat(5000)));
        site.check(&[("XLEN s", ":2")]);
    }
}

#[test]
fn xinfo_has_the_fields_of_redis_7_until_a_stream_uses_newer_features() {
    for newer in [
        "XADD s IDMP p a * f v",
        "XCFGSET s IDMP-MAXSIZE 5",
        "XNACK s g FAIL IDS 1 1",
    ] {
        let mut site = site_with_pending(1);
        let has = |site: &mut Site, field| shown(&site.run("XINFO STREAM s FULL")).contains(field);
        assert!(!has(&mut site, "idmp-duration") && !has(&mut site, "nacked-count"));
        site.run(newer);
        assert!(
            has(&mut site, "idmp-duration") && has(&mut site, "nacked-count"),
            "{newer}"
        );
    }
}

#[test]
fn a_dump_has_a_group_before_its_late_entries() {
    let mut site = site_with_pending(3);
    site.run("XGROUP SETID s g 3 UNREAD 2 2");
    let dump = site.value("DUMP s");
    let mut args = crate::site::split("RESTORE copy 0");
    args.push(dump.as_bytes().expect("a payload").to_vec());
    site.run_args(&args);
    let groups = shown(&site.run("XINFO GROUPS copy"));
    assert!(groups.contains(&format!("1-{}", u64::MAX)), "{groups}");
}

#[test]
fn a_consumer_that_finds_nothing_is_seen_but_not_active() {
    for attempt in [
        "XREADGROUP GROUP g ann STREAMS s >",
        "XAUTOCLAIM s g ann 9000 0",
    ] {
        let mut site = site_with_pending(1);
        site.run_all(&["@100", attempt, "@99", attempt]);
        assert_eq!(info_field(&mut site, "s", "seen-time"), WALL_MS + 100);
        assert_eq!(info_field(&mut site, "s", "active-time"), WALL_MS);
    }
}
