//! Tests of cursors, and of the order of small collections.

use crate::site::{Site, run_cases, shown};
use std::collections::BTreeMap;
use tandem_merge::{Cursors, Origin, name_hash};
use tandem_proto::value::Value;
use tandem_proto::{Epoch, ServerId};

fn cursor_of(name: &[u8]) -> u64 {
    Cursors::ELEMENTS.of(name_hash(name))
}

/// Returns the texts of a reply, in order.
fn texts(site: &mut Site, line: &str) -> Vec<String> {
    fn flatten(value: &Value) -> Vec<String> {
        match value.as_elements() {
            Some(elements) => elements.iter().flat_map(flatten).collect(),
            None => vec![value.as_str().expect("text").to_owned()],
        }
    }
    flatten(&site.value(line))
}

/// Creates a site with a set that is too large for one call.
fn site_with_set() -> Site {
    let mut site = Site::new();
    for n in 0..200 {
        site.run(&format!("SADD s m{n}"));
    }
    site
}

/// The cases are the answers of Redis 8.8, and those of Valkey 9.1 for `ZSCAN NOSCORES`.
#[test]
fn small_collections_have_the_order_that_redis_gives_them() {
    let (commands, _) = run_cases(include_str!("../../cases/order.txt"));
    assert!(commands > 40, "{commands} commands");
}

#[test]
fn elements_with_the_same_cursor_are_returned_in_one_call() {
    let mut seen = BTreeMap::new();
    let mut names = (0..1_000_000).map(|n| format!("c{n}"));
    let collision = names.find_map(|name| {
        let other = seen.insert(cursor_of(name.as_bytes()), name.clone())?;
        Some([other, name])
    });
    let mut pair = collision.expect("two names with the same cursor");
    pair.sort_by_key(|name| name_hash(name.as_bytes()));
    let mut site = site_with_set();
    site.run(&format!("SADD s {}", pair.join(" ")));
    let cursor = cursor_of(pair[0].as_bytes());
    let page = texts(&mut site, &format!("SSCAN s {cursor} COUNT 1"));
    assert_eq!(page[1..], pair);
    assert!(page[0].parse::<u64>().expect("a cursor") > cursor);
}

#[test]
fn a_cursor_beyond_all_elements_ends_the_scan() {
    let mut site = site_with_set();
    assert_eq!(texts(&mut site, "SSCAN s -1"), ["0"]);
}

#[test]
fn large_collections_are_scanned_without_values_too() {
    let mut site = Site::new();
    for n in 0..600 {
        site.run(&format!("HSET h f{n} v"));
        site.run(&format!("ZADD z 1 f{n}"));
    }
    let mut names = texts(&mut site, "HSCAN h 0");
    names.retain(|text| text != "v");
    assert_eq!(names.len(), 11, "a cursor and ten names");
    assert_eq!(texts(&mut site, "HSCAN h 0 NOVALUES"), names);
    assert_eq!(texts(&mut site, "ZSCAN z 0 NOSCORES"), names);
}

#[test]
fn the_order_holds_up_to_512_elements() {
    let mut site = Site::new();
    let mut numbers: Vec<String> = (0..512).rev().map(|n| n.to_string()).collect();
    for number in &numbers {
        site.run(&format!("HSET h {number} v"));
        site.run(&format!("SADD s {number}"));
    }
    assert_eq!(texts(&mut site, "HKEYS h"), numbers);
    numbers.reverse();
    assert_eq!(texts(&mut site, "SMEMBERS s"), numbers);
    assert_eq!(texts(&mut site, "SSCAN s 0 COUNT 1")[1..], numbers);
}

#[test]
fn a_transaction_sees_the_order_that_it_leaves() {
    let mut site = Site::new();
    site.run_all(&["HSET h z 1", "HSET h y 1", "HSET h x 1", "HSET h w 1"]);
    let lines = [
        "HINCRBY h z 1",
        "HSET h y 2",
        "HINCRBY h b 1",
        "HDEL h x",
        "HKEYS h",
    ];
    let order = "*4|$1|z|$1|y|$1|w|$1|b";
    assert_eq!(
        shown(&site.run_as_one(&lines)),
        format!(":2|:0|:1|:1|{order}")
    );
    assert_eq!(shown(&site.run("HKEYS h")), order);
}

#[test]
fn fields_keep_their_place_under_a_new_origin() {
    let mut site = Site::new();
    site.run_all(&["HINCRBY h d 1", "HSET h c 1", "HINCRBY h d 1"]);
    site.own = site.origins.intern(Origin {
        server_id: ServerId(1),
        epoch: Epoch(1),
        incarnation: 7,
    });
    site.sequence = 0;
    site.run_all(&["HSET h b 1", "HINCRBY h d 1", "HINCRBY h c 1", "HSET h a 1"]);
    assert_eq!(texts(&mut site, "HKEYS h"), ["d", "c", "b", "a"]);
}
