//! The frames in a chunk of the archived log, and their replay. What a replay passes on must be frames again, with no
//! more records than it has read, and none twice.
//!
//! An input is a list of messages, each after its length. They get valid checksums.

use super::record;
use crate::keyspace::encoded;
use tandem_link::backup::{Replay, for_each_record};
use tandem_link::message::{FRAME_HEAD, Message, RecordsFrame};
use tandem_merge::codec::{Reader, put_prefixed};
use tandem_merge::{NEVER, Origin, RecordHeader};
use tandem_proto::{Epoch, ServerId, StoredDatabase};
use tandem_store::Lsn;

pub(super) fn check(input: &[u8]) -> bool {
    // Damaged frames, as a store would return them.
    drop(for_each_record(input, |_| Ok(())));
    let (mut reader, mut frames) = (Reader::new(input), Vec::new());
    while !reader.is_empty() {
        match reader.prefixed("message").map(Message::decode) {
            Ok(Ok(message)) => message.encode(&mut frames),
            _ => return false,
        }
    }
    let mut count = 0;
    let read = for_each_record(&frames, |_| {
        count += 1;
        Ok(())
    });
    let mut replay = Replay::default();
    let (Ok(()), Ok(chosen)) = (read, replay.frames(&frames, 0, NEVER)) else {
        return false;
    };
    let mut passed = 0;
    for_each_record(&chosen, |_| {
        passed += 1;
        Ok(())
    })
    .unwrap();
    assert!(passed <= count);
    if passed == count {
        assert!(replay.frames(&frames, 0, NEVER).unwrap().is_empty());
    }
    true
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let seed = |records: Vec<u8>| {
        let origin = |server_id| Origin {
            server_id: ServerId(server_id),
            epoch: Epoch(1),
            incarnation: 1,
        };
        let (mut table, mut frame, mut seed) = (Vec::new(), Vec::new(), Vec::new());
        Message::Origins {
            database: StoredDatabase(0),
            first: 0,
            origins: vec![origin(1), origin(2)],
        }
        .encode(&mut table);
        let (mut writer, mut reader) = (
            RecordsFrame::begin(&mut frame, StoredDatabase(0)),
            Reader::new(&records),
        );
        while let Ok(record) = reader.prefixed("record") {
            // Without the dependency on another writer, so that the replay takes it.
            let (mut header, effects) = RecordHeader::decode(record).unwrap();
            header.gains.clear();
            writer.push(
                &mut frame,
                &[&encoded(|out| header.encode(out)), effects].concat(),
            );
        }
        writer.finish(&mut frame, Lsn::ZERO);
        for frame in [table, frame] {
            put_prefixed(&mut seed, &frame[FRAME_HEAD..]);
        }
        seed
    };
    record::seeds().into_iter().map(seed).collect()
}
