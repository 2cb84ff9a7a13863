//! An entry: fields with their values, and who has written it.

use super::id::StreamId;
use super::layout::{Fields, Name, Value, Writer};
use super::view::Stream;
use tandem_proto::Reply;

/// An entry as it is stored.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry<'v> {
    pub(super) writer: Writer,
    /// Its number among those of its writer; 0 where there is only one.
    pub(super) number: u64,
    value: &'v [u8],
}

/// Encodes an entry.
pub(super) fn encode(writer: Writer, number: u64, texts: &[&[u8]]) -> Vec<u8> {
    let head = Value::default().number(writer.into()).number(number);
    texts.iter().fold(head, |value, text| value.text(text)).0
}

impl<'v> Entry<'v> {
    pub(super) fn read(value: &'v [u8]) -> Self {
        let mut fields = Fields::of(value);
        Self {
            writer: fields.writer(),
            number: fields.number(),
            value,
        }
    }

    /// Fields and values in turn.
    pub(super) fn texts(&self) -> impl Iterator<Item = &'v [u8]> {
        let mut fields = Fields::of(self.value);
        fields.writer();
        fields.number();
        std::iter::from_fn(move || (!fields.is_empty()).then(|| fields.text()))
    }

    /// Writes it with its id.
    pub(super) fn answer(&self, id: StreamId, reply: &mut Reply<'_>) {
        reply.array(2);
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
