//! Consumer groups and their read positions.
//!
//! With a single writer, the element of the group holds the position. With several, each writer has its own cursor,
//! which is valid for one generation of the group. XGROUP CREATE and XGROUP SETID start a new generation.

use super::id::StreamId;
use super::layout::{FieldReader, FieldWriter, GroupRef, Name, Writer, writer_in};
use super::state::State;
use super::view::Stream;
use crate::env::Env;
use tandem_merge::rules::{Rule, off};
use tandem_merge::{Draft, Kind};

/// Read position of a group: all entries up to an id that were known at the time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) last: StreamId,
    /// Total number of entries read, or `None` if it is unknown.
    pub(super) read: Option<u64>,
    /// Number of the last known entry of each writer.
    pub(super) seen: Vec<(Writer, u64)>,
}

impl Cursor {
    /// Returns the number of the last known entry of a writer.
    pub(super) fn seen_of(&self, writer: Writer) -> u64 {
        let found = self.seen.iter().find(|(one, _)| *one == writer);
        found.map_or(0, |(_, number)| *number)
    }

    /// Whether this cursor has passed all entries that `other` has passed.
    fn includes(&self, other: &Self, stream: &Stream<'_>) -> bool {
        let mut seen = other.seen.iter();
        other.last <= self.last
            && seen.all(|(writer, number)| {
                *number <= self.seen_of(*writer) || stream.is_retired(*writer)
            })
    }

    /// Moves back to the earliest concurrent position in the element of a group. Servers that were alone before a merge
    /// have not numbered their entries, so the position of one would skip those that the other has yet to deliver.
    fn rewind_to_earliest(&mut self, stream: &Stream<'_>, group: &[u8]) {
        for value in stream.0.concurrent_values(&Name::group(group)) {
            let mut fields = FieldReader::of(value);
            let _generation = fields.number();
            let other = Self::read_from(&mut fields);
            if other.seen.is_empty() && other.last < self.last {
                self.last = other.last;
                self.read = None;
            }
        }
    }

    fn read_from(fields: &mut FieldReader<'_>) -> Self {
        let last = fields.id();
        let read = fields.number().checked_sub(1);
        let mut seen = Vec::new();
        while !fields.is_empty() {
            seen.push((fields.writer(), fields.number()));
        }
        Self { last, read, seen }
    }

    pub(super) fn encode(&self, generation: u64) -> Vec<u8> {
        let value = FieldWriter::default().number(generation).id(self.last);
        let value = value.number(self.read.map_or(0, |read| read + 1));
        let seen = self.seen.iter();
        seen.fold(value, |value, (writer, number)| {
            value.number((*writer).into()).number(*number)
        })
        .0
    }
}

/// A consumer group.
#[derive(Debug, Clone)]
pub(super) struct Group {
    generation: u64,
    /// The cursor in the element of the group, followed by those of the writers.
    cursors: Vec<(Option<Writer>, Cursor)>,
}

impl Group {
    fn read(stream: &Stream<'_>, name: &[u8], value: &[u8]) -> Self {
        let mut fields = FieldReader::of(value);
        let generation = fields.number();
        let mut start = Cursor::read_from(&mut fields);
        if start.seen.is_empty() {
            start.rewind_to_earliest(stream, name);
        }
        let cursors = stream.starting_with(Name::cursors(name));
        let cursors = cursors.filter_map(|(name, value)| {
            let mut fields = FieldReader::of(value);
            let holds = fields.number() == generation || off(Rule::Generations);
            holds.then(|| (Some(writer_in(name)), Cursor::read_from(&mut fields)))
        });
        Self {
            generation,
            cursors: [(None, start)].into_iter().chain(cursors).collect(),
        }
    }

    pub(super) fn cursors(&self) -> impl Iterator<Item = &Cursor> + Clone {
        self.cursors.iter().map(|(_, cursor)| cursor)
    }

    /// Returns the most advanced cursor.
    pub(super) fn furthest(&self) -> &Cursor {
        let furthest = self
            .cursors()
            .max_by_key(|cursor| (cursor.last, cursor.read));
        furthest.unwrap_or(&self.cursors[0].1)
    }

    /// Whether a cursor has passed the entry with this id, writer and number. For writer 0 and retired writers,
    /// only the id counts.
    pub(super) fn has_passed(
        &self,
        stream: &Stream<'_>,
        id: StreamId,
        writer: Writer,
        number: u64,
    ) -> bool {
        self.cursors().any(|cursor| {
            id <= cursor.last
                && (writer == 0 || number <= cursor.seen_of(writer) || stream.is_retired(writer))
        })
    }

    /// Stores the cursor of the local writer, and removes the cursors that it includes.
    pub(super) fn advance(
        &self,
        group: GroupRef<'_>,
        cursor: &Cursor,
        env: &Env<'_>,
        draft: &mut Draft<'_>,
    ) {
        let GroupRef { key, name } = group;
        let value = cursor.encode(self.generation);
        if env.writer == 0 {
            draft.put(key, Kind::Stream, &Name::group(name), &value);
        } else {
            draft.put(key, Kind::Stream, &Name::cursor(name, env.writer), &value);
        }
        for (writer, other) in &self.cursors {
            let Some(writer) = writer.filter(|writer| *writer != env.writer) else {
                continue;
            };
            if cursor.includes(other, &Stream::of(draft, key)) {
                draft.remove(key, Kind::Stream, &Name::cursor(name, writer));
            }
        }
    }
}

/// Creates or resets a group, so that it reads the entries after an id.
pub(super) fn begin(
    group: GroupRef<'_>,
    last: StreamId,
    read: Option<u64>,
    state: &State,
    env: &Env<'_>,
    draft: &mut Draft<'_>,
) {
    let seen = state.masters().collect();
    let cursor = Cursor { last, read, seen };
    let value = cursor.encode(env.now);
    draft.put(group.key, Kind::Stream, &Name::group(group.name), &value);
}

impl Stream<'_> {
    /// Finds a group.
    pub(super) fn group(&self, name: &[u8]) -> Option<Group> {
        let value = self
            .value(&Name::group(name))
            .filter(|_| self.is_created())?;
        Some(Group::read(self, name, value))
    }

    /// All groups by name.
    pub(super) fn groups(&self) -> impl ExactSizeIterator<Item = (&[u8], Group)> {
        let groups = self.is_created().then(|| self.prefixed(&Name::groups()));
        self.range(groups.unwrap_or_default())
            .map(move |(name, value)| {
                let name = &name[1..];
                (name, Group::read(self, name, value))
            })
    }
}
