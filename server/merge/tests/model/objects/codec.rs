//! The encodings of effects, records and histories: round trips, every truncation, and random bytes.

use super::sample::{OwnedEffect, Table};
use crate::random::Random;
use tandem_merge::codec::Reader;
use tandem_merge::{
    DecodeError, Draft, EffectReader, EffectWriter, History, Kind, NEVER, Number, Object, Origin,
    OriginIndex, Origins, RecordHeader, Row, VersionVector,
};
use tandem_model::Site;
use tandem_proto::{Epoch, ServerId};

fn read_all(bytes: &[u8]) -> Result<Vec<String>, DecodeError> {
    let mut reader = EffectReader::new(bytes);
    let mut out = Vec::new();
    while let Some(effect) = reader.next_effect()? {
        effect.watermarks().for_each(|_, _, _| {})?;
        out.push(format!("{effect:?}"));
    }
    Ok(out)
}

#[test]
fn effects_round_trip() {
    for seed in 0..500 {
        let mut random = Random::new(seed);
        let mut table = Table::new();
        let object = Object::new(b"key");
        let list: Vec<OwnedEffect> = (0..random.between(1, 8))
            .map(|_| {
                let mut owned = OwnedEffect::random(&mut random, &mut table, &object);
                owned.key = random
                    .pick(&["key", "key", "other", ""])
                    .as_bytes()
                    .to_vec();
                owned
            })
            .collect();
        let mut out = EffectWriter::default();
        let mut expected = Vec::new();
        let mut ends = Vec::new();
        for owned in &list {
            owned.with(|effect| {
                out.push(effect);
                expected.push(format!("{effect:?}"));
            });
            ends.push(out.bytes().len());
        }
        assert_eq!(read_all(out.bytes()).unwrap(), expected, "seed {seed}");
        assert_eq!(out.len(), list.len());
        for length in 0..out.bytes().len() {
            let whole = ends.iter().position(|end| *end == length).map(|at| at + 1);
            let read = read_all(&out.bytes()[..length]);
            match whole {
                Some(count) => assert_eq!(read.unwrap(), expected[..count]),
                None => assert_eq!(read.is_err(), length > 0, "seed {seed} length {length}"),
            }
        }
    }
}

#[test]
fn random_bytes_never_make_a_reader_panic() {
    let mut good = 0;
    for seed in 0..20_000 {
        let mut random = Random::new(seed);
        let small = random.chance(0.5);
        let bytes: Vec<u8> = (0..random.below(80))
            .map(|_| {
                if small {
                    random.bits() as u8 % 10
                } else {
                    random.bits() as u8
                }
            })
            .collect();
        good += usize::from(read_all(&bytes).is_ok());
        good += usize::from(RecordHeader::decode(&bytes).is_ok());
        good += usize::from(History::decode(&mut Reader::new(&bytes)).is_ok());
        good += usize::from(Object::decode(b"key", &bytes, &Some).is_ok());
        good += usize::from(VersionVector::decode(&mut Reader::new(&bytes), 300).is_ok());
    }
    assert!(good > 0, "no random input was decoded");
}

fn random_header(random: &mut Random) -> RecordHeader {
    let origin = OriginIndex(random.below(300) as u32);
    let mut header = RecordHeader::plain(origin, random.bits() | 1, random.bits());
    for _ in 0..random.below(3) {
        let high = random.between(5, 1000) as u64;
        let holes = if random.chance(0.5) {
            vec![(2, 3), (5, 5)]
        } else {
            Vec::new()
        };
        header
            .gains
            .push((OriginIndex(random.below(9) as u32), Row { high, holes }));
    }
    header.whole = random.chance(0.3);
    header.settled = random.chance(0.3);
    for _ in 0..random.below(3) {
        let server_id = random.below(9) as u32;
        header.closes.push(Origin {
            server_id: ServerId(server_id),
            epoch: Epoch(3),
            incarnation: random.bits(),
        });
    }
    header
}

#[test]
fn headers_round_trip_and_truncated_ones_are_rejected() {
    for seed in 0..500 {
        let header = random_header(&mut Random::new(seed));
        let mut bytes = Vec::new();
        header.encode(&mut bytes);
        bytes.extend_from_slice(b"effects");
        let (read, rest) = RecordHeader::decode(&bytes).unwrap();
        assert_eq!((&read, rest), (&header, &b"effects"[..]));
        let peeked = tandem_merge::record::peek(&bytes).unwrap();
        assert_eq!(peeked, (header.origin, header.sequence));
        for length in 0..bytes.len() - b"effects".len() {
            assert!(RecordHeader::decode(&bytes[..length]).is_err());
        }
    }
}

/// Returns a history with gains, holes, closed origins and lost records.
fn history() -> History {
    let mut one = Site::new(1, &[1, 2]);
    let mut two = Site::new(2, &[1, 2]);
    let write = |site: &mut Site, settled, closes: &[Origin]| {
        let mut run = |draft: &mut Draft<'_>, _: &std::collections::BTreeMap<Vec<u8>, Object>| {
            draft.set(b"key", b"value", NEVER);
            draft
                .add(b"hash", Kind::Hash, b"field", Number::Int(1))
                .unwrap();
        };
        site.write(5, &mut || 7, Some(&mut run), settled, closes)
            .unwrap()
    };
    let first = write(&mut one, false, &[]);
    for record in one.serve(&two.data.held()).unwrap() {
        two.apply(&record).unwrap();
    }
    write(&mut two, true, &[first.origin]);
    for _ in 0..3 {
        write(&mut one, false, &[]);
    }
    two.start_from_now(&one);
    two.declare_lost(first.origin, 9);
    two.data.history.base.raise(OriginIndex(0), 1);
    two.data.history
}

#[test]
fn a_history_round_trips_and_a_truncated_one_is_rejected() {
    let history = history();
    assert!(history.vv.has_holes() && !history.ends.is_empty() && !history.lost.is_empty());
    let mut bytes = Vec::new();
    history.encode(&mut bytes);
    let mut reader = Reader::new(&bytes);
    assert_eq!(History::decode(&mut reader).unwrap(), history);
    assert!(reader.is_empty());
    for length in 0..bytes.len() {
        assert!(History::decode(&mut Reader::new(&bytes[..length])).is_err());
    }
    bytes[0] += 1;
    assert!(
        History::decode(&mut Reader::new(&bytes)).is_err(),
        "a later format is refused"
    );
}

#[test]
fn an_unordered_state_is_sorted_and_its_winners_are_chosen() {
    let mut origins = Origins::default();
    for server_id in [2, 9, 4] {
        origins.intern(Origin {
            server_id: ServerId(server_id),
            epoch: Epoch(1),
            incarnation: 1,
        });
    }
    let written = |origin: u8| [&[origin, 1][..], &7_u64.to_le_bytes()].concat();
    // One type cell of a hash; no TTL, no string; one table with 26 fields.
    let mut state = [&[0, 1, 1][..], &written(0), &[0, 0, 1, 1, 26]].concat();
    for name in b'a'..=b'z' {
        // Three writes with the same stamp, and no contributions.
        state.extend([1, name, 3]);
        for origin in 0..3 {
            state.extend(written(origin));
            state.extend([2, name, origin]);
        }
        state.push(0);
    }
    let decode = |state: &[u8]| Object::decode_unordered(b"key", state, &Some, &origins);
    let mut converted = Vec::new();
    decode(&state).unwrap().encode(&mut converted);
    let object = Object::decode(b"key", &converted, &Some).unwrap();
    for name in b'a'..=b'z' {
        let value = object.element(Kind::Hash, &[name], 8, &origins);
        assert_eq!(value.as_deref(), Some(&[name, 1][..]));
    }
    assert!((0..state.len()).all(|length| decode(&state[..length]).is_err()));
}
