//! Tests of DUMP and RESTORE.

use crate::site::{Site, run_cases, shown, split};
use tandem_execute::{Piece, RdbError, RdbFile, RdbItem};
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

/// A listpack with the id 7 of a template, and the values `x` and 5.
const TEMPLATE_VALUES: &[u8] = b"\x0e\x0e\0\0\0\x03\0\x07\x01\x81x\x02\x05\x01\xff";

/// Restores the key `k` from a dump without a checksum.
fn restore(site: &mut Site, parts: &[&[u8]], version: u8) -> String {
    let mut args = split("RESTORE k 0");
    args.push([&parts.concat()[..], &[version], &[0; 9]].concat());
    site.run("DEL k");
    shown(&site.run_args(&args))
}

fn file_of(parts: &[&[u8]]) -> Vec<u8> {
    let mut file = parts.concat();
    file.push(0xff);
    append_checksum(&mut file);
    file
}

#[test]
fn a_dump_of_any_version_is_judged_by_its_encoding() {
    let mut site = Site::new();
    let packed_names = b"\0\x0d\x0d\0\0\0\x02\0\x81a\x02\x81b\x02\xff";
    let names = b"\x01\x02\x01a\x01b";
    let values = b"\x01x\xc0\x05";
    let plain = b"\x04\x02\x01a\x01x\x01b\x015";
    let readable: [(&[&[u8]], u8); 6] = [
        (&[plain], 16),
        (&[plain], 81),
        (&[b"\xf3\x01meta\x02\x05\0", plain], 13),
        (&[b"\x1d", packed_names, TEMPLATE_VALUES], 15),
        (&[b"\x1d", names, TEMPLATE_VALUES], 15),
        (&[b"\x1f", names, values], 15),
    ];
    for (parts, version) in readable {
        assert_eq!(restore(&mut site, parts, version), "+OK", "{parts:?}");
        assert_eq!(shown(&site.run("HMGET k a b")), "*2|$1|x|$1|5");
    }
    let unreadable: [(&[&[u8]], u8); 4] = [
        (&[b"\x1f", names, values], 81),
        (&[b"\x1f", names, values], 9),
        (&[b"\x1e", TEMPLATE_VALUES], 15),
        (&[b"\x1d\x01\x01\x01a", TEMPLATE_VALUES], 15),
    ];
    for (parts, version) in unreadable {
        assert_eq!(restore(&mut site, parts, version), "-ERR Bad data format");
    }
}

#[test]
fn hashes_of_a_file_get_their_fields_from_its_templates() {
    let bytes = file_of(&[
        b"REDIS0015\xf2\x03\x01\x01z\xf2\x07\x02\x01a\x01b\x1e\x01k",
        TEMPLATE_VALUES,
        b"\x20\x01l\x03\x01y",
    ]);
    let mut file = RdbFile::open(&bytes[..]).unwrap();
    let mut pieces = Vec::new();
    while let Some(RdbItem::Key(key)) = file.next_item().unwrap() {
        let mut take = |piece| {
            pieces.push(piece);
            Ok(())
        };
        file.read_value::<RdbError>(&key, &mut take).unwrap();
    }
    let fields = [("a", "x"), ("b", "5"), ("z", "y")];
    assert_eq!(
        pieces,
        fields.map(|(name, value)| Piece::Field(name.into(), value.into()))
    );
}

#[test]
fn one_error_names_each_key_that_cannot_be_read() {
    let bytes = file_of(&[
        b"REDIS0099\x07\x01m\0\x02\x05\x05\x01x\0",
        b"\0\x04good\x01v\xfe\x02",
        b"\x1c\x01a\x01\x01\0\0\x03\x01x",
        // Two bytes that claim to decompress to a gibibyte.
        b"\0\x01s\xc3\x02\x80\x40\0\0\0..",
        b"\x63\x01n?",
    ]);
    let error = read_file(&bytes).unwrap_err().to_string();
    let expected = [
        "4 of the keys cannot be read",
        "key `m` in database 0: the module type `AAAAAAAAA`",
        "key `a` in database 2: the type `array`",
        "key `s` in database 2: a value of 1073741824 bytes",
        "key `n` in database 2: RDB type 99",
        "later keys were not checked",
    ];
    assert_eq!(error.lines().count(), expected.len(), "{error}");
    for (line, start) in error.lines().zip(expected) {
        assert!(line.starts_with(start), "{error}");
    }
}

#[test]
fn opcodes_of_valkey_are_not_taken_for_those_of_redis() {
    let read = |record: &[u8]| read_file(&file_of(&[b"VALKEY081", record]));
    assert!(matches!(read(b"\0\x01k\x01v"), Ok(1)));
    assert!(matches!(
        read(b"\xf2\0\x01\x01a"),
        Err(RdbError::Opcode(242))
    ));
    assert!(matches!(read(b"\xf3\0"), Err(RdbError::SlotImport)));
}
