//! Statistics of the messages between clusters.

use tandem_link::Message;
use tandem_link::message::PackedRecords;
use tandem_merge::stamp::ms_of;
use tandem_merge::{CellId, Effect, EffectReader, Kind, RecordHeader};
use tandem_proto::status::duplication::Traffic;

/// Age from which a record counts as lagging.
const LAGGING_MS: u64 = 10_000;

/// Counts a message with its sizes before and after compression. Returns the number of its records.
pub(super) fn sent(
    all: &mut Traffic,
    message: &Message<'_>,
    read_bytes: usize,
    shipped_bytes: usize,
    now_ms: u64,
) -> u64 {
    match message {
        Message::FullBegin { .. } => all.copies += 1,
        Message::Records { .. }
        | Message::FullOutline { .. }
        | Message::FullPart { .. }
        | Message::FullSlice { .. } => {}
        _ => return 0,
    }
    all.read_bytes += read_bytes as u64;
    all.shipped_bytes += shipped_bytes as u64;
    let before = all.shipped_records;
    for (header, _) in records(message) {
        all.shipped_records += 1;
        all.lagging_records += u64::from(ms_of(header.stamp) + LAGGING_MS < now_ms);
    }
    all.shipped_records - before
}

pub(super) fn received(all: &mut Traffic, message: &Message<'_>) {
    all.copies += u64::from(matches!(message, Message::FullBegin { .. }));
    for (_, effects) in records(message) {
        let (mut effects, mut puts, mut removes) = (EffectReader::new(effects), 0, 0);
        while let Ok(Some(effect)) = effects.next_effect() {
            match effect {
                Effect::Put {
                    cell:
                        CellId::Type(_)
                        | CellId::Ttl
                        | CellId::Absence
                        | CellId::Element(Kind::FieldExpiry, _),
                    ..
                }
                | Effect::Remove {
                    cell: CellId::Absence,
                    ..
                }
                | Effect::Discard { .. }
                | Effect::Others { .. } => {}
                _ if effect.writes_content() => puts += 1,
                _ => removes += 1,
            }
        }
        all.received_records += 1;
        match (puts, removes) {
            (0, 0) => {}
            (0, 1) => all.removes += 1,
            (0, _) => all.multi_removes += 1,
            (1, _) => all.puts += 1,
            _ => all.multi_puts += 1,
        }
    }
}

fn records<'m>(message: &Message<'m>) -> impl Iterator<Item = (RecordHeader, &'m [u8])> {
    let mut records = PackedRecords::new(match message {
        Message::Records { packed, .. } => packed,
        _ => &[],
    });
    std::iter::from_fn(move || RecordHeader::decode(records.next_record().ok()??).ok())
}
