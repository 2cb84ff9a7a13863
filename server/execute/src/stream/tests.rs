//! Tests of streams that the comparison with Redis does not cover.

use crate::testing::{Site, shown};

#[test]
fn a_stream_without_entries_remembers_its_last_id() {
    let mut site = Site::new();
    for line in [
        "XADD s 5-1 f v",
        "XADD s 5-2 f v",
        "XTRIM s MAXLEN 0",
        "XADD s MAXLEN 0 6-1 f v",
    ] {
        site.run(line);
    }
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
    site.is_shared = true;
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
