//! Tests of the check that precedes a RESTORE.

use super::{check_payload, footer};
use crate::dump::encode::VERSION;
use crate::redis::rdb::length::put_length;
use crate::refusal::Refusal;
use tandem_proto::words;

/// A client can send malformed content with a valid checksum. That must not cause a panic.
#[test]
fn damaged_content_is_refused_or_read() {
    let mut random = fastrand::Rng::with_seed(5);
    let mut read = 0;
    for line in include_str!("../../tests/cases/dump.txt").lines() {
        let command = line.split(" => ").next().unwrap_or_default();
        if !command.starts_with("RESTORE") {
            continue;
        }
        let mut args = Vec::new();
        words::split(command.trim_end().as_bytes(), |word| {
            args.push(word.to_vec());
        })
        .expect("quotes that close");
        let Some(payload) = args.get(3) else {
            continue;
        };
        let content = footer::split(payload).map_or(0, |content| content.bytes.len());
        if content < 3 {
            continue;
        }
        for _ in 0..500 {
            let mut damaged = payload.clone();
            let at = random.usize(..content);
            damaged[at] = random.u8(..);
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
