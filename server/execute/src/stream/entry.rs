//! An entry of a stream: fields with their values, and its writer.

use super::id::StreamId;
use super::layout::{FieldReader, FieldWriter, Name, Writer};
use super::view::Stream;
use tandem_proto::Reply;

/// An entry as it is stored.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry<'v> {
    pub(super) writer: Writer,
    /// Number among the entries of its writer, or 0 with a single writer.
    pub(super) number: u64,
    value: &'v [u8],
}

/// Encodes an entry.
pub(super) fn encode(writer: Writer, number: u64, texts: &[&[u8]]) -> Vec<u8> {
    let head = FieldWriter::default().number(writer.into()).number(number);
    texts.iter().fold(head, |value, text| value.text(text)).0
}

impl<'v> Entry<'v> {
    pub(super) fn read(value: &'v [u8]) -> Self {
        let mut fields = FieldReader::of(value);
        Self {
            writer: fields.writer(),
            number: fields.number(),
            value,
        }
    }

    /// Returns the fields and values, alternating.
    pub(super) fn texts(&self) -> impl Iterator<Item = &'v [u8]> {
        let mut fields = FieldReader::of(self.value);
        fields.writer();
        fields.number();
        std::iter::from_fn(move || (!fields.is_empty()).then(|| fields.text()))
    }

    /// Writes the id and the entry to a reply.
    pub(super) fn answer(&self, id: StreamId, reply: &mut Reply<'_>) {
        reply.array(2);
        self.answer_items(id, reply);
    }

    /// Writes the id and the entry as two items of an array that has begun.
    pub(super) fn answer_items(&self, id: StreamId, reply: &mut Reply<'_>) {
        id.answer(reply);
        reply.array(self.texts().count());
        self.texts().for_each(|text| reply.bulk(text));
    }
}

impl Stream<'_> {
    pub(super) fn entry(&self, id: StreamId) -> Option<Entry<'_>> {
        self.value(&Name::entry(id)).map(Entry::read)
    }
}
