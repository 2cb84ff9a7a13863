//! Consumer groups and their read positions.
//!
//! With a single writer, the element of the group holds the position. With several, each writer has its own cursor,
//! which is valid for one generation of the group. XGROUP CREATE and XGROUP SETID start a new generation.

use super::cursor::{Cursor, Marks};
use super::entry::Entry;
use super::id::StreamId;
use super::layout::{GroupRef, Name, Writer, id_in, is_writer_of, writer_in};
use super::run::{Author, Run, Runs};
use super::view::Stream;
use crate::env::Env;
use std::cmp::Reverse;
use std::ops::RangeInclusive;
use tandem_merge::rules::{Rule, off};
use tandem_merge::{Draft, Kind};

/// The element that holds a cursor.
#[derive(Debug, Clone, Copy)]
enum Place {
    /// That of the group, as this author wrote it.
    Group(Author),
    Writer(Writer),
}

/// A range below the position of a group that can have unread entries, which no writer's index lists.
#[derive(Debug, Clone)]
pub(super) struct Gap {
    ids: RangeInclusive<StreamId>,
    /// The run whose entries are unread, or `None` if all entries are.
    run: Option<Author>,
}

/// A consumer group.
#[derive(Debug, Clone)]
pub(super) struct Group {
    generation: u64,
    /// The cursor that the element of the group shows, followed by the others.
    cursors: Vec<(Place, Cursor)>,
    pub(super) runs: Runs,
    pub(super) gaps: Vec<Gap>,
}

impl Group {
    /// Stands for a group whose element has no value.
    fn malformed() -> Self {
        Self {
            generation: 0,
            cursors: vec![(Place::Writer(0), Cursor::default())],
            runs: Runs::default(),
            gaps: Vec::new(),
        }
    }

    fn read(stream: &Stream<'_>, name: &[u8], runs: Runs) -> Option<Self> {
        let element = Name::group(name);
        let mut writes = stream.writes(&element);
        let (origin, value) = writes.next()?;
        let (generation, start) = Cursor::decode(value);
        let is_merged =
            runs.lone_count() > start.marks.as_ref().map_or(1, |it| it.passed.lone_count());
        let mut cursors = vec![(Place::Group(Author::lone(origin)), start)];
        for (name, value) in stream.starting_with(Name::cursors(name)) {
            let (written_for, cursor) = Cursor::decode(value);
            if written_for == generation || off(Rule::Generations) {
                cursors.push((Place::Writer(writer_in(name)), cursor));
            }
        }
        // Ranges are read in order, so each cursor has a suffix of them.
        let unread = cursors.iter().map(|(_, cursor)| cursor.unread());
        let unread = unread
            .min_by_key(|left| (left.len(), Reverse(left.first().map(|ids| *ids.start()))))?;
        let gaps = unread
            .iter()
            .cloned()
            .map(|ids| Gap { ids, run: None })
            .collect();
        // The position of each server that was alone stays valid for its own entries.
        for (origin, value) in writes {
            let (_, cursor) = Cursor::decode(value);
            if is_merged && cursor.is_plain() {
                cursors.push((Place::Group(Author::lone(origin)), cursor));
            }
        }
        let mut group = Self {
            generation,
            cursors,
            runs,
            gaps,
        };
        let behind: Vec<_> = group
            .runs
            .0
            .iter()
            .filter_map(|run| group.gap_in(*run))
            .collect();
        group.gaps.extend(behind);
        Some(group)
    }

    /// Returns the part of a run that lies below the position of the group, but that no cursor has passed.
    fn gap_in(&self, run: Run) -> Option<Gap> {
        let reaches = self.cursors.iter().map(|(place, cursor)| match place {
            Place::Group(author) if cursor.is_plain() => {
                if self.runs.is_surely_of(*author, run.author) {
                    cursor.last
                } else {
                    self.common_reach(run.author)
                }
            }
            _ => cursor.reach(run.author, &self.runs),
        });
        let ids = reaches.max()?.next()?..=run.last.min(self.furthest().last);
        (!ids.is_empty()).then_some(Gap {
            ids,
            run: Some(run.author),
        })
    }

    /// Returns an id that the group has passed in a run, whichever plain cursor belongs to it: the earliest of them, if
    /// each server that was alone has one.
    fn common_reach(&self, run: Author) -> StreamId {
        let plain = self.cursors().filter(|cursor| cursor.is_plain());
        if !run.is_lone() || plain.clone().count() < self.runs.lone_count() {
            return StreamId::MIN;
        }
        plain.map(|cursor| cursor.last).min().unwrap_or_default()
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

    /// Whether the group has passed an id, and its entry if it has one.
    pub(super) fn has_passed(
        &self,
        stream: &Stream<'_>,
        id: StreamId,
        entry: Option<Entry<'_>>,
    ) -> bool {
        let is_below = id <= self.furthest().last;
        let Some(entry) = entry else {
            return is_below;
        };
        is_below
            && (entry.writer == 0
                || self.has_passed_number(id, entry)
                || stream.is_retired(entry.writer))
            && !self
                .gaps
                .iter()
                .any(|gap| self.is_in(gap, stream, id, entry))
    }

    fn has_passed_number(&self, id: StreamId, entry: Entry<'_>) -> bool {
        self.cursors()
            .any(|cursor| id <= cursor.last && entry.number <= cursor.seen_of(entry.writer))
    }

    /// Whether an entry is one of the unread entries of a gap.
    fn is_in(&self, gap: &Gap, stream: &Stream<'_>, id: StreamId, entry: Entry<'_>) -> bool {
        if !gap.ids.contains(&id) {
            return false;
        }
        let Some(run) = gap.run else {
            return true;
        };
        let author = || stream.author(&Name::entry(id));
        if entry.writer == 0 {
            return author().is_some_and(|origin| self.runs.may_be_of(Author::lone(origin), run));
        }
        !self.has_passed_number(id, entry)
            && stream.is_retired(entry.writer)
            && author().is_some_and(|origin| {
                is_writer_of(entry.writer, origin) && run == Author::Retired(origin.server_id)
            })
    }

    /// Returns up to `count` unread entries of a gap that follow an id.
    pub(super) fn unread_in(
        &self,
        gap: &Gap,
        stream: &Stream<'_>,
        after: StreamId,
        count: usize,
    ) -> Vec<StreamId> {
        let Some(next) = after.next() else {
            return Vec::new();
        };
        let indexes = stream.between(&Name::entries(), next.max(*gap.ids.start()), *gap.ids.end());
        stream
            .range(indexes)
            .filter(|(name, value)| self.is_in(gap, stream, id_in(name), Entry::read(value)))
            .map(|(name, _)| id_in(name))
            .take(count)
            .collect()
    }

    /// Returns the marks of a cursor at `last`, once the gaps have been read up to `late_upto`.
    fn marks(&self, stream: &Stream<'_>, last: StreamId, late_upto: StreamId) -> Marks {
        let mut marks = marks_at(last, &self.runs);
        for gap in &self.gaps {
            let Some(first) = self.unread_in(gap, stream, late_upto, 1).pop() else {
                continue;
            };
            match marks
                .passed
                .0
                .iter_mut()
                .find(|mark| Some(mark.author) == gap.run)
            {
                Some(mark) => mark.last = first.previous().unwrap_or_default(),
                None => marks.unread.push(first..=*gap.ids.end()),
            }
        }
        marks
    }

    /// Stores the cursor of the local writer, which has read the late entries up to `late_upto`, and removes the
    /// cursors that it includes.
    pub(super) fn advance(
        &self,
        group: GroupRef<'_>,
        mut cursor: Cursor,
        late_upto: StreamId,
        env: &Env<'_>,
        draft: &mut Draft<'_>,
    ) {
        let GroupRef { key, name } = group;
        let is_marked = !self.gaps.is_empty() || needs_marks(&cursor, &self.runs, env);
        cursor.marks =
            is_marked.then(|| self.marks(&Stream::of(draft, key), cursor.last, late_upto));
        let own = env.stream_writer();
        let element = if env.concurrency.numbers_stream_entries() {
            Name::cursor(name, own)
        } else {
            Name::group(name)
        };
        draft.put(key, Kind::Stream, &element, &cursor.encode(self.generation));
        for (place, other) in &self.cursors {
            let Place::Writer(writer) = *place else {
                continue;
            };
            if writer != own && cursor.includes(other, &Stream::of(draft, key)) {
                draft.remove(key, Kind::Stream, &Name::cursor(name, writer));
            }
        }
    }
}

/// Whether a cursor has to list the runs that it knows.
fn needs_marks(cursor: &Cursor, runs: &Runs, env: &Env<'_>) -> bool {
    env.concurrency.numbers_stream_entries() || !cursor.seen.is_empty() || !runs.is_plain()
}

/// Returns the marks of a cursor that has passed all known entries up to an id.
fn marks_at(last: StreamId, runs: &Runs) -> Marks {
    let mut passed = runs.clone();
    for run in &mut passed.0 {
        run.last = run.last.min(last);
    }
    Marks {
        passed,
        unread: Vec::new(),
    }
}

/// Creates or resets a group, so that it reads the entries in the `unread` ranges, and those after a cursor.
pub(super) fn begin(
    group: GroupRef<'_>,
    mut cursor: Cursor,
    unread: Vec<RangeInclusive<StreamId>>,
    env: &Env<'_>,
    draft: &mut Draft<'_>,
) {
    let runs = Runs::read(&Stream::of(draft, group.key)).unwrap_or_default();
    if !unread.is_empty() || needs_marks(&cursor, &runs, env) {
        cursor.marks = Some(Marks {
            unread,
            ..marks_at(cursor.last, &runs)
        });
    }
    let outdated: Vec<_> = Stream::of(draft, group.key)
        .starting_with(Name::cursors(group.name))
        .map(|(name, _)| writer_in(name))
        .collect();
    for writer in outdated {
        draft.remove(group.key, Kind::Stream, &Name::cursor(group.name, writer));
    }
    let value = cursor.encode(env.now);
    draft.put(group.key, Kind::Stream, &Name::group(group.name), &value);
}

impl Stream<'_> {
    /// Finds a group.
    pub(super) fn group(&self, name: &[u8]) -> Option<Group> {
        Group::read(self, name, Runs::read(self)?)
    }

    /// Whether a group exists.
    pub(super) fn has_group(&self, name: &[u8]) -> bool {
        self.value(&Name::group(name)).is_some() && self.is_created()
    }

    /// All groups by name.
    pub(super) fn groups(&self) -> impl ExactSizeIterator<Item = (&[u8], Group)> {
        let groups = self.is_created().then(|| self.prefixed(&Name::groups()));
        self.range(groups.unwrap_or_default())
            .map(move |(name, _)| {
                let name = &name[1..];
                (name, self.group(name).unwrap_or_else(Group::malformed))
            })
    }
}
