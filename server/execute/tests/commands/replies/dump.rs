//! Tests of DUMP and RESTORE.

use crate::site::{Site, run_cases, shown, split};
use tandem_execute::{RdbError, RdbFile, RdbItem};
use tandem_proto::value::decode;

#[test]
fn dumps_of_redis_are_restored() {
    let (commands, _) = run_cases(include_str!("../../cases/dump.txt"));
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

/// Appends the CRC-64 with which Redis ends a payload or a file.
fn append_checksum(bytes: &mut Vec<u8>) {
    let mut sum = 0_u64;
    for byte in &*bytes {
        sum ^= u64::from(*byte);
        for _ in 0..8 {
            sum = (sum >> 1) ^ (0x95ac_9329_ac4b_c9b5 * (sum & 1));
        }
    }
    bytes.extend(sum.to_le_bytes());
}

#[test]
fn a_zipmap_of_redis_2_4_is_restored() {
    let mut site = Site::new();
    let mut args = split("RESTORE k 0");
    let zipmap = b"\x0f\x02\x01a\x02\x02xy..\x01b\x01\x00z\xff";
    // The type comes first, and the version last.
    let mut payload = [&[9][..], zipmap, &[8, 0]].concat();
    append_checksum(&mut payload);
    args.push(payload);
    assert_eq!(shown(&site.run_args(&args)), "+OK");
    assert_eq!(shown(&site.run("HMGET k a b")), "*2|$2|xy|$1|z");
}

/// Returns the number of pieces in a file.
fn read_file(bytes: &[u8]) -> Result<usize, RdbError> {
    let mut file = RdbFile::open(bytes)?;
    let mut pieces = 0;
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
    // Without the type, the version and the checksum.
    let value = &payload[1..payload.len() - 10];
    let mut file = [b"REDIS0010\xfe\x00\x13\x01s", value, b"\xff"].concat();
    append_checksum(&mut file);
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
