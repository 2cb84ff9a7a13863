//! Records as the log stores them and links send them. Headers and effects must survive a round trip, and so must the
//! objects to which the effects were applied.
//!
//! An input is a list of records, each after its length.

use crate::keyspace::{EXAMPLES, Keyspace, check_round_trip, encoded};
use tandem_merge::codec::{Reader, put_prefixed};
use tandem_merge::record::peek;
use tandem_merge::{DecodeError, EffectReader, EffectWriter, OriginIndex, RecordHeader, Row};

pub(super) fn check(input: &[u8]) -> bool {
    let mut keyspace = Keyspace::new();
    let is_applied = apply_all(input, &mut keyspace).is_ok();
    keyspace.objects.values().for_each(check_round_trip);
    is_applied
}

fn apply_all(input: &[u8], keyspace: &mut Keyspace) -> Result<(), DecodeError> {
    let mut reader = Reader::new(input);
    while !reader.is_empty() {
        let record = reader.prefixed("record")?;
        let (header, effects) = RecordHeader::decode(record)?;
        assert_eq!(peek(record), Ok((header.origin, header.sequence)));
        let again = encoded(|out| header.encode(out));
        assert_eq!(RecordHeader::decode(&again).unwrap().0, header);
        let rewritten = rewrite(effects)?;
        assert_eq!(rewrite(&rewritten).unwrap(), rewritten);
        keyspace.apply(OriginIndex(header.origin.0 % 2), header.stamp, effects)?;
    }
    Ok(())
}

/// Decodes effects and encodes them again.
fn rewrite(effects: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let (mut reader, mut writer) = (EffectReader::new(effects), EffectWriter::default());
    while let Some(effect) = reader.next_effect()? {
        writer.push(&effect);
    }
    Ok(writer.bytes().to_vec())
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let seed = |lines: &&[&str]| {
        let (keyspace, mut seed) = (Keyspace::after(lines), Vec::new());
        for (effects, sequence) in keyspace.records.iter().zip(1..) {
            let mut header = RecordHeader::plain(OriginIndex(0), sequence, keyspace.now());
            if sequence == 1 {
                let holes = vec![(2, 3)];
                header.gains.push((OriginIndex(1), Row { high: 5, holes }));
            }
            let header = encoded(|out| header.encode(out));
            put_prefixed(&mut seed, &[&header[..], effects].concat());
        }
        seed
    };
    EXAMPLES.iter().map(seed).collect()
}
