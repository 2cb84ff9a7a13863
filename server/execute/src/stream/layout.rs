//! The elements of a stream, in the order of their names.
//!
//! ```text
//!  0 id                    an entry                  its writer, its number there, fields and values
//!  1 writer                the state of a writer     last id, last removed id, entries, last number
//!  1 0 server -1           that of retired writers   the same
//!  2 group                 a group                   generation, cursor
//!  3 group writer          the cursor of a writer    generation, cursor     (where there are several writers)
//!  4 group consumer        a consumer                when it was seen, when it was active
//!  5 group id              a pending entry           consumer, when and how often it was delivered, [release]
//!  6 group consumer id     the same by consumer
//!  7 writer number         an entry by its writer    id                     (where there are several writers)
//!  8 group                 the releases of a group   number of the last one
//!  9 limit                 a limit on receipts       its value
//! 10 writer                the tally of a writer     receipts, duplicates
//! 10 0 server -1           that of retired writers   the same
//! 11 producer message id   a receipt
//! 12 producer id message   the same by producer
//! 13 id producer message   the same by age
//!
//! cursor = last id, entries read, (writer, number) of all entries that were known then, (0, number) of its marks
//! ```
//! Texts in names are prefixed with their length, unless they end the name. Builds that lack a prefix or a trailing
//! field never read it, but store and copy it like any other.

use super::id::StreamId;
use tandem_merge::Origin;
use tandem_merge::codec::{Reader, put_prefixed, put_varint};
use tandem_proto::ServerId;

/// Prefix of an element name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
enum Part {
    Entry = 0,
    Writer = 1,
    Group = 2,
    Cursor = 3,
    Consumer = 4,
    Pending = 5,
    PendingOf = 6,
    Written = 7,
    Releases = 8,
    Limit = 9,
    Tally = 10,
    ReceiptFor = 11,
    ReceiptOf = 12,
    ReceiptAt = 13,
}

/// Initial capacity of names and values, which is enough for most.
const USUAL_BYTES: usize = 64;

/// Identifies a writer. It is 0 if no write can be concurrent.
pub(super) type Writer = u32;

/// Whether an origin writes as `writer`. An element of a writer has another author after RENAME or COPY.
pub(super) fn is_writer_of(writer: Writer, origin: Origin) -> bool {
    writer == (origin.incarnation as Writer).max(1)
}

/// Identifies a consumer group: the key of its stream, and its name there.
#[derive(Debug, Clone, Copy)]
pub(super) struct GroupRef<'a> {
    pub(super) key: &'a [u8],
    pub(super) name: &'a [u8],
}

impl<'a> GroupRef<'a> {
    pub(super) fn new(key: &'a [u8], name: &'a [u8]) -> Self {
        Self { key, name }
    }
}

/// An element name, or a prefix of names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Name(Vec<u8>);

impl Name {
    fn new(part: Part) -> Self {
        Self(Vec::with_capacity(USUAL_BYTES)).with(&[part as u8])
    }

    fn with(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    fn with_text(self, text: &[u8]) -> Self {
        let length = u32::try_from(text.len()).expect("an argument has at most 512 MiB");
        self.with(&length.to_be_bytes()).with(text)
    }

    pub(super) fn entries() -> Self {
        Self::new(Part::Entry)
    }

    pub(super) fn entry(id: StreamId) -> Self {
        Self::entries().with(&id.to_bytes())
    }

    pub(super) fn writers() -> Self {
        Self::new(Part::Writer)
    }

    pub(super) fn writer(writer: Writer) -> Self {
        Self::writers().with(&writer.to_be_bytes())
    }

    /// Appends the heir of a server id in place of a writer. Release 0.1.0 takes it for a writer without entries.
    pub(super) fn with_heir(self, server_id: ServerId) -> Self {
        self.with(
            [0, server_id.0, Writer::MAX]
                .map(u32::to_be_bytes)
                .as_flattened(),
        )
    }

    pub(super) fn groups() -> Self {
        Self::new(Part::Group)
    }

    pub(super) fn group(group: &[u8]) -> Self {
        Self::groups().with(group)
    }

    pub(super) fn cursors(group: &[u8]) -> Self {
        Self::new(Part::Cursor).with_text(group)
    }

    pub(super) fn cursor(group: &[u8], writer: Writer) -> Self {
        Self::cursors(group).with(&writer.to_be_bytes())
    }

    pub(super) fn consumers(group: &[u8]) -> Self {
        Self::new(Part::Consumer).with_text(group)
    }

    pub(super) fn consumer(group: &[u8], consumer: &[u8]) -> Self {
        Self::consumers(group).with(consumer)
    }

    pub(super) fn all_pending(group: &[u8]) -> Self {
        Self::new(Part::Pending).with_text(group)
    }

    pub(super) fn pending(group: &[u8], id: StreamId) -> Self {
        Self::all_pending(group).with(&id.to_bytes())
    }

    /// Returns the prefix of all names that [`Name::pending_of`] returns for a group.
    pub(super) fn pending_by_consumer(group: &[u8]) -> Self {
        Self::new(Part::PendingOf).with_text(group)
    }

    pub(super) fn all_pending_of(group: &[u8], consumer: &[u8]) -> Self {
        Self::pending_by_consumer(group).with_text(consumer)
    }

    pub(super) fn pending_of(group: &[u8], consumer: &[u8], id: StreamId) -> Self {
        Self::all_pending_of(group, consumer).with(&id.to_bytes())
    }

    /// Returns the consumer in a name. `self` is the prefix from [`Name::pending_by_consumer`].
    pub(super) fn consumer_in<'n>(&self, name: &'n [u8]) -> &'n [u8] {
        split_text(&name[self.len()..]).0
    }

    pub(super) fn all_written(writer: Writer) -> Self {
        Self::new(Part::Written).with(&writer.to_be_bytes())
    }

    pub(super) fn written(writer: Writer, number: u64) -> Self {
        Self::all_written(writer).with(&number.to_be_bytes())
    }

    pub(super) fn releases(group: &[u8]) -> Self {
        Self::new(Part::Releases).with(group)
    }

    pub(super) fn limit(limit: u8) -> Self {
        Self::new(Part::Limit).with(&[limit])
    }

    pub(super) fn tallies() -> Self {
        Self::new(Part::Tally)
    }

    pub(super) fn tally(writer: Writer) -> Self {
        Self::tallies().with(&writer.to_be_bytes())
    }

    pub(super) fn receipts_for(producer: &[u8], message: &[u8]) -> Self {
        Self::new(Part::ReceiptFor)
            .with_text(producer)
            .with_text(message)
    }

    pub(super) fn receipts_by_producer() -> Self {
        Self::new(Part::ReceiptOf)
    }

    pub(super) fn receipts_of(producer: &[u8]) -> Self {
        Self::receipts_by_producer().with_text(producer)
    }

    pub(super) fn receipt_of(producer: &[u8], id: StreamId, message: &[u8]) -> Self {
        Self::receipts_of(producer)
            .with(&id.to_bytes())
            .with(message)
    }

    pub(super) fn receipts_by_age() -> Self {
        Self::new(Part::ReceiptAt)
    }

    pub(super) fn receipt_at(id: StreamId, producer: &[u8], message: &[u8]) -> Self {
        let start = Self::receipts_by_age().with(&id.to_bytes());
        start.with_text(producer).with(message)
    }

    /// Returns the producer, id and message in a name from [`Name::receipt_of`] or [`Name::receipt_at`].
    pub(super) fn receipt_in(name: &[u8]) -> (&[u8], StreamId, &[u8]) {
        if name[0] == Part::ReceiptOf as u8 {
            let (producer, rest) = split_text(&name[1..]);
            let (id, message) = split(rest, size_of::<StreamId>());
            (producer, id_in(id), message)
        } else {
            let (id, rest) = split(&name[1..], size_of::<StreamId>());
            let (producer, message) = split_text(rest);
            (producer, id_in(id), message)
        }
    }

    /// Returns this prefix followed by an id.
    pub(super) fn with_id(&self, id: StreamId) -> Self {
        Self([&self.0[..], &id.to_bytes()].concat())
    }

    /// Returns the smallest name that is greater than all names with this prefix.
    pub(super) fn successor(mut self) -> Self {
        // The first byte is a `Part` and below 255, so it is never removed.
        while self.0.pop_if(|byte| *byte == u8::MAX).is_some() {}
        if let Some(last) = self.0.last_mut() {
            *last += 1;
        }
        self
    }

    /// Strips this prefix from a name.
    pub(super) fn rest_of<'n>(&self, name: &'n [u8]) -> Option<&'n [u8]> {
        name.strip_prefix(self.0.as_slice())
    }
}

impl std::ops::Deref for Name {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

/// The part of a stream that an element describes, among those that Redis 7.0 has commands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject<'n> {
    Entry(StreamId),
    Group(&'n [u8]),
    Pending(&'n [u8], StreamId),
    Consumer(&'n [u8], &'n [u8]),
}

impl<'n> Subject<'n> {
    pub(super) fn of(name: &'n [u8]) -> Option<Self> {
        let (part, rest) = name.split_first()?;
        let is = |wanted: Part| *part == wanted as u8;
        Some(match part {
            _ if is(Part::Entry) => Self::Entry(id_in(rest)),
            _ if is(Part::Group) => Self::Group(rest),
            _ if is(Part::Cursor) => Self::Group(split_text(rest).0),
            _ if is(Part::Pending) => Self::Pending(split_text(rest).0, id_in(rest)),
            _ if is(Part::Consumer) => Self::Consumer(split_text(rest).0, split_text(rest).1),
            _ => return None,
        })
    }
}

/// Splits a part of a name into the text that it starts with, and the rest.
fn split_text(bytes: &[u8]) -> (&[u8], &[u8]) {
    let (length, rest) = bytes.split_first_chunk().unwrap_or((&[0; 4], &[]));
    split(rest, u32::from_be_bytes(*length) as usize)
}

/// Splits a part of a name after `length` bytes, or at its end if it is malformed.
fn split(bytes: &[u8], length: usize) -> (&[u8], &[u8]) {
    bytes.split_at(length.min(bytes.len()))
}

/// Whether an element of a stream with this name is an entry.
pub(crate) fn is_entry(name: &[u8]) -> bool {
    Name::entries().rest_of(name).is_some()
}

/// The id at the end of a name.
pub(super) fn id_in(name: &[u8]) -> StreamId {
    StreamId::from_bytes(name.last_chunk().copied().unwrap_or_default())
}

/// The writer at the end of a name.
pub(super) fn writer_in(name: &[u8]) -> Writer {
    Writer::from_be_bytes(name.last_chunk().copied().unwrap_or_default())
}

/// The server id in the name of a share, if that is an heir.
pub(super) fn heir_in(name: &[u8]) -> Option<ServerId> {
    let rest = name.get(1 + size_of::<Writer>()..)?;
    Some(ServerId(u32::from_be_bytes(*rest.first_chunk()?)))
}

/// The number at the end of a name.
pub(super) fn number_in(name: &[u8]) -> u64 {
    u64::from_be_bytes(name.last_chunk().copied().unwrap_or_default())
}

/// Decodes the fields of a value. Missing fields read as zero.
pub(super) struct FieldReader<'v>(Reader<'v>);

impl<'v> FieldReader<'v> {
    pub(super) fn of(value: &'v [u8]) -> Self {
        Self(Reader::new(value))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn number(&mut self) -> u64 {
        self.0.varint("number").unwrap_or_default()
    }

    pub(super) fn writer(&mut self) -> Writer {
        self.0.varint32("writer").unwrap_or_default()
    }

    pub(super) fn id(&mut self) -> StreamId {
        let (ms, number) = (self.number(), self.number());
        StreamId { ms, number }
    }

    pub(super) fn text(&mut self) -> &'v [u8] {
        self.0.prefixed("text").unwrap_or_default()
    }
}

/// Encodes the fields of a value.
#[derive(Debug)]
pub(super) struct FieldWriter(pub(super) Vec<u8>);

impl Default for FieldWriter {
    fn default() -> Self {
        Self(Vec::with_capacity(USUAL_BYTES))
    }
}

impl FieldWriter {
    pub(super) fn number(mut self, number: u64) -> Self {
        put_varint(&mut self.0, number);
        self
    }

    pub(super) fn id(self, id: StreamId) -> Self {
        self.number(id.ms).number(id.number)
    }

    pub(super) fn text(mut self, text: &[u8]) -> Self {
        put_prefixed(&mut self.0, text);
        self
    }
}
