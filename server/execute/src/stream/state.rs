//! Metadata of a stream: the last id, and how many entries it has ever had.

use super::id::StreamId;
use super::layout::{FieldReader, FieldWriter, Name, Writer, heir_in, id_in, writer_in};
use super::view::Stream;
use tandem_merge::rules::{Rule, off};
use tandem_merge::{Draft, Kind, Stamp};
use tandem_proto::ServerId;

/// The additions of one writer.
#[derive(Debug, Clone, Copy, Default)]
struct Share {
    last: StreamId,
    removed: StreamId,
    /// Number of added entries. It wraps around, because XSETID can lower the total.
    added: u64,
    /// Number of the writer's last entry.
    number: u64,
}

impl Share {
    fn read(value: &[u8]) -> Self {
        let mut fields = FieldReader::of(value);
        Self {
            last: fields.id(),
            removed: fields.id(),
            added: fields.number(),
            number: fields.number(),
        }
    }

    fn encode(self) -> Vec<u8> {
        let value = FieldWriter::default().id(self.last).id(self.removed);
        value.number(self.added).number(self.number).0
    }
}

/// The additions of all writers.
#[derive(Debug, Clone)]
pub(super) struct State {
    /// The greatest id that was ever assigned.
    pub(super) last: StreamId,
    /// The largest id that XDEL has removed.
    pub(super) removed: StreamId,
    /// How many entries were ever added.
    pub(super) added: u64,
    /// The last number of each writer.
    pub(super) numbers: Vec<(Writer, u64)>,
    writer: Writer,
    own: Share,
}

impl State {
    /// Reads the state for a writer, which may then change its own share.
    pub(super) fn read(stream: &Stream<'_>, writer: Writer) -> Self {
        let mut state = Self {
            last: StreamId::MIN,
            removed: StreamId::MIN,
            added: 0,
            numbers: Vec::new(),
            writer,
            own: Share::default(),
        };
        for (name, value) in stream.starting_with(Name::writers()) {
            let share = Share::read(value);
            state.last = state.last.max(share.last);
            state.removed = state.removed.max(share.removed);
            state.added = state.added.wrapping_add(share.added);
            if heir_in(name).is_some() {
                continue;
            }
            state.numbers.push((writer_in(name), share.number));
            if writer_in(name) == writer {
                state.own = share;
            }
        }
        // A concurrent RENAME onto the stream can replace the share of a writer whose entries stay. So can a merge of
        // servers that were alone.
        if (writer != 0 || state.masters().next().is_some())
            && let Some((_, last)) = stream.ends()
        {
            state.last = state.last.max(last);
        }
        state
    }

    /// Reads the state for a report or an export, which has to agree with the entries. After a merge of servers that
    /// were alone, the share of writer 0 shows only one of them.
    pub(super) fn shown(stream: &Stream<'_>) -> Self {
        let mut state = Self::read(stream, 0);
        state.last = state.last.max(stream.ends().unwrap_or_default().1);
        state.added = state.added.max(stream.length() as u64);
        state
    }

    /// Returns the last number of each writer that numbers its entries.
    pub(super) fn masters(&self) -> impl Iterator<Item = (Writer, u64)> {
        let numbers = self.numbers.iter().copied();
        numbers.filter(|(writer, _)| *writer != 0)
    }

    /// Whether the local writer numbers its entries, and has not added any yet.
    pub(super) fn is_new_writer(&self) -> bool {
        self.writer != 0 && self.own.number == 0
    }

    /// Moves the share of a writer to the heir of a server id.
    pub(super) fn retire(key: &[u8], writer: Writer, server_id: ServerId, draft: &mut Draft<'_>) {
        let read =
            |name: &Name| Share::read(Stream::of(draft, key).value(name).unwrap_or_default());
        let name = Name::writer(writer);
        let share = read(&name);
        let heir_name = Name::writers().with_heir(server_id);
        let mut heir = read(&heir_name);
        heir.last = heir.last.max(share.last);
        heir.removed = heir.removed.max(share.removed);
        heir.added = heir.added.wrapping_add(share.added);
        draft.put(key, Kind::Stream, &heir_name, &heir.encode());
        draft.remove(key, Kind::Stream, &name);
    }

    /// Lowers the ids in the shares of writer 0 and of the heirs to these bounds.
    pub(super) fn lower_retired(
        key: &[u8],
        last: StreamId,
        removed: StreamId,
        draft: &mut Draft<'_>,
    ) {
        let higher: Vec<_> = Stream::of(draft, key)
            .starting_with(Name::writer(0))
            .map(|(name, value)| (name.to_vec(), Share::read(value)))
            .filter(|(_, share)| share.last > last || share.removed > removed)
            .collect();
        for (name, mut share) in higher {
            share.last = share.last.min(last);
            share.removed = share.removed.min(removed);
            draft.put(key, Kind::Stream, &name, &share.encode());
        }
    }

    /// Records a new entry, and returns its number.
    pub(super) fn add(&mut self, id: StreamId, now: Stamp) -> u64 {
        if self.is_new_writer() && !off(Rule::EntryNumbers) {
            // A cursor can outlive a deletion of the stream, and would skip numbers that are used again.
            self.own.number = now;
        }
        self.last = id;
        self.own.last = id;
        self.own.added = self.own.added.wrapping_add(1);
        self.own.number += 1;
        self.own.number
    }

    /// Records the removal of an entry, and returns whether the state has changed.
    pub(super) fn remove(&mut self, id: StreamId) -> bool {
        let is_kept = id > self.removed;
        if is_kept {
            self.removed = id;
            self.own.removed = id;
        }
        is_kept
    }

    /// Sets the last id, and optionally the other values. The last id of another writer may still be greater.
    pub(super) fn set(&mut self, last: StreamId, added: Option<u64>, removed: Option<StreamId>) {
        self.own.last = last;
        if let Some(added) = added {
            let difference = added.wrapping_sub(self.added);
            self.own.added = self.own.added.wrapping_add(difference);
        }
        self.own.removed = removed.unwrap_or(self.own.removed);
    }

    /// Stores the share of the local writer. A stream exists as long as it has a share.
    pub(super) fn write(&self, key: &[u8], draft: &mut Draft<'_>) {
        draft.put(
            key,
            Kind::Stream,
            &Name::writer(self.writer),
            &self.own_value(),
        );
    }

    /// Encodes the share of the local writer.
    pub(super) fn own_value(&self) -> Vec<u8> {
        self.own.encode()
    }
}

impl Stream<'_> {
    /// Whether a writer has no share any more, so that the numbers of its entries mean nothing.
    pub(super) fn is_retired(&self, writer: Writer) -> bool {
        self.value(&Name::writer(writer)).is_none()
    }

    /// Returns the number of entries.
    pub(super) fn length(&self) -> usize {
        self.prefixed(&Name::entries()).len()
    }

    /// The ids of the first and the last entry.
    pub(super) fn ends(&self) -> Option<(StreamId, StreamId)> {
        let mut entries = self.range(self.prefixed(&Name::entries()));
        let (first, _) = entries.next()?;
        let last = entries.next_back().map_or(first, |(name, _)| name);
        Some((id_in(first), id_in(last)))
    }
}
