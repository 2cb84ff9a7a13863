//! Tests of hashes.

use crate::site::{Site, run_cases, texts};
use std::collections::BTreeSet;
use tandem_proto::Protocol;
use tandem_proto::value::Value;

#[test]
fn hashes_answer_as_redis_does() {
    let (commands, _) = run_cases(include_str!("../../cases/hash.txt"));
    assert!(commands > 200, "{commands} commands");
}

/// Creates a site with a hash of `count` fields.
fn site_with(count: usize) -> Site {
    let mut site = Site::new();
    for chunk in (0..count).collect::<Vec<_>>().chunks(500) {
        let pairs: Vec<String> = chunk.iter().map(|n| format!("field:{n} {n}")).collect();
        site.run(&format!("HSET h {}", pairs.join(" ")));
    }
    site
}

/// The cursor and the fields with values of one HSCAN.
fn scan(site: &mut Site, cursor: u64, options: &str) -> (u64, Vec<(String, String)>) {
    let reply = site.value(&format!("HSCAN h {cursor} {options}"));
    let parts = reply.as_elements().expect("cursor and fields");
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let fields = parts[1].as_elements().expect("fields").chunks(2);
    let fields = fields
        .map(|pair| (text(&pair[0]), text(&pair[1])))
        .collect();
    (text(&parts[0]).parse().expect("a cursor"), fields)
}

#[test]
fn hscan_returns_every_field_once_while_nothing_changes() {
    for (count, options) in [
        (600, ""),
        (600, "COUNT 1"),
        (2000, "COUNT 7"),
        (5000, "COUNT 100"),
    ] {
        let mut site = site_with(count);
        let (mut cursor, mut seen, mut calls) = (0, BTreeSet::new(), 0);
        loop {
            let (next, fields) = scan(&mut site, cursor, options);
            assert!(next < 1 << 31, "cursor {next}");
            for (field, value) in fields {
                assert_eq!(field, format!("field:{value}"));
                assert!(seen.insert(field), "a field is returned twice");
            }
            calls += 1;
            if next == 0 {
                break;
            }
            assert!(next > cursor, "the cursor moves backwards");
            cursor = next;
        }
        assert_eq!(seen.len(), count);
        assert!(
            calls > 5,
            "{calls} calls for {count} fields with {options:?}"
        );
    }
}

#[test]
fn hscan_returns_all_stable_fields_while_others_change() {
    let mut site = site_with(1500);
    let (mut cursor, mut seen, mut round) = (0, BTreeSet::new(), 0);
    loop {
        let (next, fields) = scan(&mut site, cursor, "COUNT 50");
        seen.extend(fields.into_iter().map(|(field, _)| field));
        // Delete the fields from 1000 on, and add new ones.
        for n in round * 20..(round + 1) * 20 {
            site.run(&format!("HDEL h field:{}", 1000 + n % 500));
            site.run(&format!("HSET h new:{n} x"));
        }
        round += 1;
        cursor = next;
        if cursor == 0 {
            break;
        }
    }
    for n in 0..1000 {
        assert!(seen.contains(&format!("field:{n}")), "field:{n}");
    }
}

#[test]
fn hscan_with_match_finds_all_matching_fields_of_a_large_hash() {
    let mut site = site_with(1000);
    let (mut cursor, mut seen) = (0, Vec::new());
    loop {
        let (next, fields) = scan(&mut site, cursor, "MATCH field:99? COUNT 100");
        seen.extend(fields.into_iter().map(|(field, _)| field));
        cursor = next;
        if cursor == 0 {
            break;
        }
    }
    seen.sort();
    let expected: Vec<String> = (990..1000).map(|n| format!("field:{n}")).collect();
    assert_eq!(seen, expected);
}

#[test]
fn hscan_returns_a_small_hash_in_one_call() {
    let mut site = site_with(512);
    let (cursor, fields) = scan(&mut site, 0, "COUNT 1");
    assert_eq!((cursor, fields.len()), (0, 512));
}

#[test]
fn hrandfield_repeats_fields_only_with_a_negative_count() {
    let mut site = site_with(50);
    let some = texts(&site.value("HRANDFIELD h 20"));
    assert_eq!(some.len(), 20);
    assert_eq!(some.iter().collect::<BTreeSet<_>>().len(), 20, "distinct");
    assert_eq!(texts(&site.value("HRANDFIELD h 80")).len(), 50);
    let repeated = texts(&site.value("HRANDFIELD h -1000"));
    assert_eq!(repeated.len(), 1000);
    assert_eq!(
        repeated.iter().collect::<BTreeSet<_>>().len(),
        50,
        "every field is chosen"
    );
    let with_values = texts(&site.value("HRANDFIELD h -30 WITHVALUES"));
    assert_eq!(with_values.len(), 60);
    for pair in with_values.chunks(2) {
        assert_eq!(pair[0], format!("field:{}", pair[1]));
    }
    assert_eq!(
        site.run("HRANDFIELD h -16777217"),
        b"-ERR value is out of range\r\n"
    );
    let mut chosen = BTreeSet::new();
    for _ in 0..500 {
        let one = site.value("HRANDFIELD h");
        chosen.insert(one.as_str().expect("a field").to_owned());
    }
    assert!(
        chosen.len() > 45,
        "{} of 50 fields were chosen",
        chosen.len()
    );
}

#[test]
fn all_fields_keep_their_values() {
    let mut site = site_with(1200);
    site.protocol = Protocol::Resp3;
    let Value::Map(fields) = site.value("HGETALL h") else {
        panic!("the reply is not a map");
    };
    assert_eq!(fields.len(), 1200);
    for (field, value) in &fields {
        assert_eq!(
            field.as_str(),
            Some(&*format!("field:{}", value.as_str().unwrap()))
        );
    }
    let keys = site.value("HKEYS h");
    let values = site.value("HVALS h");
    let pairs = keys
        .as_elements()
        .unwrap()
        .iter()
        .zip(values.as_elements().unwrap());
    assert_eq!(
        pairs
            .map(|(k, v)| (k.clone(), v.clone()))
            .collect::<Vec<_>>(),
        fields
    );
}

/// The cases are the answers of Redis 7.4, and those of Redis 8 for HSETEX and for syntax errors.
#[test]
fn the_expiry_of_fields_is_answered_as_in_redis() {
    let (commands, _) = run_cases(include_str!("../../cases/hash_expiry.txt"));
    assert!(commands > 50, "{commands} commands");
}

#[test]
fn an_expired_field_is_gone_before_it_is_swept() {
    let mut site = Site::new();
    site.run_all(&[
        "HSET h a 1 b 2 c 3",
        "HPEXPIRE h 10 FIELDS 2 a b",
        "EXPIRE h 100",
        "@11",
    ]);
    site.check(&[
        ("HGETALL h", "*2|$1|c|$1|3"),
        ("HINCRBY h a 5", ":5"),
        ("HTTL h FIELDS 2 a b", "*2|:-1|:-2"),
        ("HPEXPIRE h 10 FIELDS 3 a b c", "*3|:1|:-2|:1"),
        ("@11", ""),
        ("EXISTS h", ":0"),
        ("SADD h m", ":1"),
        ("TTL h", ":-1"),
    ]);
}
