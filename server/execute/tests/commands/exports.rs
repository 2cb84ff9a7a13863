//! Values that are written in the RDB format can be read back.

use crate::modules::call;
use crate::site::Site;
use tandem_execute::{RdbError, RdbFile, RdbItem};

#[test]
fn a_stream_with_large_entries_can_be_read_from_a_file() {
    let mut site = Site::new();
    let value = vec![b'v'; 13 << 20];
    for _ in 0..5 {
        call(&mut site, &[b"XADD", b"s", b"*", b"f", &value]);
    }
    let dump = site.value("DUMP s");
    let dump = dump.as_bytes().unwrap();
    // A dump ends with its version and a checksum, which a file may leave at 0.
    let (number, content) = dump[..dump.len() - 10].split_at(1);
    let bytes = [b"REDIS0010", number, b"\x01s", content, b"\xff", &[0; 8]].concat();

    let mut file = RdbFile::open(&bytes[..]).unwrap();
    let Some(RdbItem::Key(key)) = file.next_item().unwrap() else {
        panic!("the file has a key");
    };
    let mut size = 0;
    let read = file.read_value(&key, &mut |piece| {
        size += piece.bytes();
        Ok::<(), RdbError>(())
    });
    read.unwrap();
    assert_eq!(size / value.len(), 5);
    assert!(file.next_item().unwrap().is_none());
}
