//! Tests of DUMP and RESTORE.

use super::{check_payload, footer};
use crate::dump::encode::VERSION;
use crate::redis::rdb::length::put_length;
use crate::refusal::Refusal;
use crate::testing::{Site, run_cases, shown, split};
use crate::{RdbError, RdbFile, RdbItem};
use tandem_proto::value::decode;

#[test]
fn dumps_of_redis_are_restored() {
    let (commands, _) = run_cases(include_str!("../../tests/cases/dump.txt"));
    assert!(commands > 100, "{commands} commands");
}

fn dump(site: &mut Site, key: &str) -> Vec<u8> {
    let reply = site.run(&format!("DUMP {key}"));
    let (value, _) = decode(&reply).expect("a reply").expect("a whole reply");
    value.as_bytes().expect("a payload").to_vec()
}

#[test]
fn every_type_survives_a_round_trip() {
    let mut site = Site::new();
    let long = "x".repeat(20_000);
    for (fill, query) in [
        ("SET k hello".to_owned(), "GET k"),
        ("SET k \"\"".to_owned(), "GET k"),
        (format!("SET k {long}"), "GET k"),
        ("INCRBY k 5".to_owned(), "GET k"),
        (format!("RPUSH k b a b {long}"), "LRANGE k 0 -1"),
        ("SADD k b a 1".to_owned(), "SMISMEMBER k a b 1 2"),
        ("HSET k f v g w".to_owned(), "HMGET k f g h"),
        (
            "ZADD k 1.5 a -inf b 3 c".to_owned(),
            "ZRANGE k 0 -1 WITHSCORES",
        ),
    ] {
        site.run("DEL k");
        site.run(&fill);
        let before = site.run(query);
        let payload = dump(&mut site, "k");
        site.run("DEL k");
        let mut args = split("RESTORE k 0");
        args.push(payload);
        assert_eq!(shown(&site.run_args(&args)), "+OK", "{query}");
        assert_eq!(shown(&site.run(query)), shown(&before));
    }
}

/// A client can send malformed content with a valid checksum. That must not cause a panic.
#[test]
fn damaged_content_is_refused_or_read() {
    let mut seed = 5;
    let mut read = 0;
    for line in include_str!("../../tests/cases/dump.txt").lines() {
        let command = line.split(" => ").next().unwrap_or_default();
        let Some(payload) = command
            .starts_with("RESTORE")
            .then(|| split(command.trim_end()))
            .and_then(|args| args.get(3).cloned())
        else {
            continue;
        };
        let content = footer::split(&payload).map_or(0, <[u8]>::len);
        if content < 3 {
            continue;
        }
        for _ in 0..500 {
            let mut damaged = payload.clone();
            let random = crate::testing::next_random(&mut seed) as usize;
            damaged[random / 256 % content] = random as u8;
            damaged.truncate(content);
            footer::put(VERSION, &mut damaged);
            read += usize::from(check_payload(&damaged).is_ok());
        }
    }
    assert!(read > 1000, "{read} were accepted");
}

/// Returns a DUMP payload with this type and content.
fn payload(number: u8, content: &[u8]) -> Vec<u8> {
    let mut payload = [&[number][..], content].concat();
    footer::put(VERSION, &mut payload);
    payload
}

/// Returns a string of zeros at the highest LZF ratio: 264 bytes in three.
fn packed_zeros(rounds: usize) -> Vec<u8> {
    let packed = [&[0, 0][..], &[0xe0, 0xff, 0].repeat(rounds)[..]].concat();
    let mut string = vec![0xc3];
    put_length(packed.len(), &mut string);
    put_length(1 + 264 * rounds, &mut string);
    [string, packed].concat()
}

#[test]
fn a_dump_that_decompresses_beyond_the_record_limit_is_refused_early() {
    let whole = packed_zeros(1_000);
    assert!(check_payload(&payload(0, &whole)).is_ok());
    let one = packed_zeros(300_000);
    let mut many = vec![0x80];
    many.extend(100_000_u32.to_be_bytes());
    many.extend(whole.repeat(100_000 / 100));
    // Empty elements of a list, which need few bytes in a record but many in a draft.
    let tiny = [
        &[0x80][..],
        &3_000_000_u32.to_be_bytes(),
        &vec![0; 3_000_000],
    ]
    .concat();
    for (number, content) in [(0, one), (1, many), (1, tiny)] {
        let refusal = check_payload(&payload(number, &content)).expect_err("it is too large");
        assert!(matches!(refusal, Refusal::TooLarge(_)), "{refusal}");
    }
}

#[test]
fn a_zipmap_of_redis_2_4_is_restored() {
    let mut site = Site::new();
    let mut args = split("RESTORE k 0");
    args.push(payload(9, b"\x0f\x02\x01a\x02\x02xy..\x01b\x01\x00z\xff"));
    assert_eq!(shown(&site.run_args(&args)), "+OK");
    assert_eq!(shown(&site.run("HMGET k a b")), "*2|$2|xy|$1|z");
}

/// Returns the number of pieces in a file.
fn read_file(bytes: &[u8]) -> Result<usize, RdbError> {
    let (mut file, mut pieces) = (RdbFile::open(bytes)?, 0);
    while let Some(item) = file.next_item()? {
        if let RdbItem::Key(key) = item {
            file.read_value::<RdbError>(&key, &mut |_| {
                pieces += 1;
                Ok(())
            })?;
        }
    }
    Ok(pieces)
}

#[test]
fn a_file_that_is_cut_or_damaged_anywhere_is_refused() {
    let mut site = Site::new();
    for line in [
        "XADD s 1-5 f v",
        "XADD s 900-1 g w",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g c STREAMS s >",
    ] {
        site.run(line);
    }
    let payload = dump(&mut site, "s");
    let value = &footer::split(&payload).expect("a footer")[1..];
    let mut file = [b"REDIS0010\xfe\x00\x13\x01s", value, b"\xff"].concat();
    file.extend(crate::redis::rdb::checksum::crc64(0, &file).to_le_bytes());
    assert_eq!(read_file(&file).expect("a valid file"), 7);
    for at in 0..file.len() {
        assert!(read_file(&file[..at]).is_err(), "cut at {at}");
    }
    for at in "REDIS0010".len()..file.len() {
        for bits in 1..=u8::MAX {
            let mut damaged = file.clone();
            damaged[at] ^= bits;
            assert!(read_file(&damaged).is_err(), "{bits:#x} at {at}");
        }
    }
}
