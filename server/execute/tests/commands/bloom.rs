//! Bloom filters on one site: replies, the formats of Redis, and the size of records.

use crate::modules::{call, run_cases};
use crate::site::Site;
use crate::world::{list, shown};
use tandem_execute::{Dialect, KeyState, PieceWriter, RdbError, RdbFile, RdbItem, RdbWriter};
use tandem_merge::Objects as _;

#[test]
fn commands_reply_as_documented_for_redis() {
    run_cases(include_str!("../cases/bloom.txt"));
}

/// The example of `BF.SCANDUMP` in the documentation of Redis.
#[test]
fn the_header_and_the_bits_are_those_of_redis() {
    let mut site = Site::new();
    site.run_all(&["BF.RESERVE bf 0.1 10", "BF.ADD bf item1"]);
    let header = [
        &1u64.to_le_bytes()[..],
        [1u32, 5, 2].map(u32::to_le_bytes).as_flattened(),
        [8u64, 64, 1].map(u64::to_le_bytes).as_flattened(),
        &0.05f64.to_le_bytes(),
        b"J\xf7\xd4\x9e\xde\xf0\x18@\x05\0\0\0\n\0\0\0\0\0\0\0\0",
    ]
    .concat();
    assert_eq!(
        list(&site.value("BF.SCANDUMP bf 0"))[1].as_bytes(),
        Some(&header[..])
    );
    site.check(&[
        (
            "BF.SCANDUMP bf 1",
            r"*2|:9|$8|\x01\x08\x00\x80\x00\x04 \x00",
        ),
        ("BF.SCANDUMP bf 9", "*2|:0|$0|"),
    ]);
}

#[test]
fn an_addition_to_a_large_filter_logs_little() {
    let mut site = Site::new();
    site.run_all(&["BF.RESERVE f 0.01 1000000000", "BF.ADD f item"]);
    assert!(site.effects.len() < 256, "{} bytes", site.effects.len());
}

/// Returns an RDB file with the key `k`, without its checksum.
fn exported(site: &Site) -> Vec<u8> {
    let mut file = Vec::new();
    let sink = &mut |part: &[u8]| file.extend_from_slice(part);
    let mut writer = RdbWriter::new(Dialect::Redis, sink);
    let (object, origins) = (site.table.object(b"k"), &site.origins);
    writer.key(
        0,
        &KeyState {
            key: b"k",
            object,
            origins,
            now: site.clock.last,
            wall_ms: site.wall_ms,
        },
    );
    writer.finish();
    [&file[..file.len() - 8], &[0; 8]].concat()
}

/// Converts a file to commands, as `tandem import` does, and runs them.
fn imported(file: &[u8]) -> Result<Site, RdbError> {
    let (mut file, mut writer, mut commands) =
        (RdbFile::open(file)?, PieceWriter::default(), Vec::new());
    while let Some(RdbItem::Key(key)) = file.next_item()? {
        file.read_value::<RdbError>(&key, &mut |piece| {
            commands.extend(writer.add(piece));
            Ok(())
        })?;
    }
    let mut site = Site::new();
    for command in commands.into_iter().chain(writer.finish()) {
        assert_eq!(call(&mut site, &command.words(b"k")).as_error(), None);
    }
    Ok(site)
}

/// Compresses bytes as LZF, with a back reference for each run.
fn compressed(mut bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    while let Some(&first) = bytes.split_off_first() {
        out.extend([0, first]);
        let run = bytes
            .iter()
            .take(264)
            .take_while(|byte| **byte == first)
            .count();
        if run >= 9 {
            out.extend([0xe0, (run - 9) as u8, 0]);
            bytes = &bytes[run..];
        }
    }
    out
}

#[test]
fn a_filter_is_imported_from_a_file_whether_it_is_compressed_or_not() {
    let mut site = Site::new();
    site.run("BF.RESERVE k 0.01 200000");
    let items: Vec<_> = (0..500).map(|item| item.to_string()).collect();
    site.run(&format!("BF.MADD k {}", items.join(" ")));
    let (plain, chunk) = (exported(&site), site.value("BF.SCANDUMP k 1"));
    let bits = list(&chunk)[1].as_bytes().expect("the bits");
    let length = |bytes: &[u8]| [&[0x80][..], &(bytes.len() as u32).to_be_bytes()].concat();
    let at = plain
        .windows(5)
        .position(|it| *it == length(bits))
        .expect("their length");
    let packed = compressed(bits);
    let packed = [
        &plain[..at],
        &[0xc3],
        &length(&packed),
        &length(bits),
        &packed,
        &plain[at + 5 + bits.len()..],
    ]
    .concat();
    for file in [&plain, &packed] {
        assert!(exported(&imported(file).expect("a valid file")) == plain);
    }
    // The id of the type follows the key.
    let mut other = plain;
    other[b"REDIS0010\xfe\0\x07\x01k\x81".len()] ^= 4;
    let error = imported(&other).expect_err("an unknown type").to_string();
    assert!(
        error.contains("module type `NBbloom--` in version 4"),
        "{error}"
    );
    assert_eq!(shown(&site.value("BF.CARD k")), "500");
}
