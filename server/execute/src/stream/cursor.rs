//! One read position of a group, and its encoding.

use super::id::StreamId;
use super::layout::{FieldReader, FieldWriter, Writer};
use super::run::{Author, Run, Runs};
use super::view::Stream;
use std::ops::RangeInclusive;
use tandem_proto::ServerId;

/// Read position of a group: all entries up to an id that were known at the time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) last: StreamId,
    /// Total number of entries read, or `None` if it is unknown.
    pub(super) read: Option<u64>,
    /// Number of the last known entry of each writer.
    pub(super) seen: Vec<(Writer, u64)>,
    /// `None` if it is from release 0.1.0, or from a server that has always been alone.
    pub(super) marks: Option<Marks>,
}

/// The progress of a cursor that numbers cannot express. It is stored as numbers of writer 0, which release 0.1.0
/// ignores.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Marks {
    /// The part of each known run that the cursor has passed.
    pub(super) passed: Runs,
    /// The rest of the ranges from `XGROUP SETID ... UNREAD`, in ascending order.
    pub(super) unread: Vec<RangeInclusive<StreamId>>,
}

/// Set above the server id of retired writers.
const RETIRED: u64 = 1 << 32;

impl Marks {
    /// Returns the number of runs, followed by four numbers for each run and for each range.
    fn numbers(&self) -> Vec<u64> {
        let mut numbers = vec![self.passed.0.len() as u64];
        for run in &self.passed.0 {
            numbers.extend(match run.author {
                Author::Lone {
                    server_id,
                    incarnation,
                } => [u64::from(server_id.0), incarnation],
                Author::Retired(server_id) => [RETIRED | u64::from(server_id.0), 0],
            });
            numbers.extend([run.last.ms, run.last.number]);
        }
        for id in self.unread.iter().flat_map(|ids| [ids.start(), ids.end()]) {
            numbers.extend([id.ms, id.number]);
        }
        numbers
    }

    fn from_numbers(numbers: &[u64]) -> Option<Self> {
        let (count, rest) = numbers.split_first()?;
        let (runs, ranges) = rest.as_chunks::<4>().0.split_at_checked(*count as usize)?;
        let id = |ms, number| StreamId { ms, number };
        let runs = runs.iter().map(|&[server, incarnation, ms, number]| Run {
            author: if server < RETIRED {
                Author::Lone {
                    server_id: ServerId(server as u32),
                    incarnation,
                }
            } else {
                Author::Retired(ServerId(server as u32))
            },
            last: id(ms, number),
        });
        let ranges = ranges.iter().map(|it| id(it[0], it[1])..=id(it[2], it[3]));
        Some(Self {
            passed: Runs(runs.collect()),
            unread: ranges.collect(),
        })
    }
}

impl Cursor {
    /// Returns the number of the last known entry of a writer.
    pub(super) fn seen_of(&self, writer: Writer) -> u64 {
        let found = self.seen.iter().find(|(one, _)| *one == writer);
        found.map_or(0, |(_, number)| *number)
    }

    /// Whether this cursor has passed all numbered entries that `other` has passed.
    pub(super) fn includes(&self, other: &Self, stream: &Stream<'_>) -> bool {
        let mut seen = other.seen.iter();
        other.last <= self.last
            && seen.all(|(writer, number)| {
                *number <= self.seen_of(*writer) || stream.is_retired(*writer)
            })
    }

    /// Whether it is nothing but an id, as on a server that has always been alone.
    pub(super) fn is_plain(&self) -> bool {
        self.seen.is_empty() && self.marks.is_none()
    }

    /// Returns the ranges that are marked as unread.
    pub(super) fn unread(&self) -> &[RangeInclusive<StreamId>] {
        match &self.marks {
            Some(marks) => &marks.unread,
            None => &[],
        }
    }

    /// Returns the id up to which the marks have passed one of `runs`. Without marks, only the id counts.
    pub(super) fn reach(&self, run: Author, runs: &Runs) -> StreamId {
        let Some(Marks { passed, .. }) = &self.marks else {
            return self.last;
        };
        let mut marks = passed.0.iter();
        let mark = marks.find(|mark| runs.is_surely_of(mark.author, run));
        // A write to the share of writer 0, as by RENAME, joins the runs that it has observed under a new author.
        let is_joined = run.is_lone()
            && runs.lone_count() == 1
            && passed.lone_count() > usize::from(mark.is_some());
        if is_joined {
            return self.last;
        }
        mark.map_or(StreamId::MIN, |mark| mark.last)
    }

    /// Returns the generation and the cursor in a value.
    pub(super) fn decode(value: &[u8]) -> (u64, Self) {
        let mut fields = FieldReader::of(value);
        let generation = fields.number();
        let mut cursor = Self {
            last: fields.id(),
            read: fields.number().checked_sub(1),
            ..Self::default()
        };
        let mut numbers = Vec::new();
        while !fields.is_empty() {
            match fields.writer() {
                0 => numbers.push(fields.number()),
                writer => cursor.seen.push((writer, fields.number())),
            }
        }
        cursor.marks = Marks::from_numbers(&numbers);
        (generation, cursor)
    }

    pub(super) fn encode(&self, generation: u64) -> Vec<u8> {
        let mut value = FieldWriter::default().number(generation).id(self.last);
        value = value.number(self.read.map_or(0, |read| read + 1));
        for (writer, number) in &self.seen {
            value = value.number((*writer).into()).number(*number);
        }
        for number in self.marks.iter().flat_map(Marks::numbers) {
            value = value.number(0).number(number);
        }
        value.0
    }
}
