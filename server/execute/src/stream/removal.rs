//! Removal of entries, and its effect on the groups that still refer to them.
//!
//! A group refers to an entry while the entry is pending there, or has not been delivered to it.

use super::entry::Entry;
use super::group::Group;
use super::id::StreamId;
use super::layout::{GroupRef, Name};
use super::pending::Pending;
use super::view::{Stream, remove_all};
use crate::argument::keyword;
use std::ops::Range;
use tandem_merge::{Concurrency, Draft};

/// Number of neighbouring elements from which it pays to remove them as a range.
const RANGE_MIN: usize = 16;

/// Treatment of the references of groups to an entry that is to be removed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Policy {
    /// KEEPREF: the entry is removed, and stays pending.
    #[default]
    KeepReferences,
    /// DELREF: the entry is removed, also from the pending entries of all groups.
    DeleteReferences,
    /// ACKED: the entry is removed only if no group refers to it.
    Acknowledged,
}

impl Policy {
    /// Returns the policy that an option names.
    pub(super) fn parse(word: &[u8]) -> Option<Self> {
        let names = [
            ("keepref", Self::KeepReferences),
            ("delref", Self::DeleteReferences),
            ("acked", Self::Acknowledged),
        ];
        keyword(word, names)
    }
}

/// Elements to remove. They are collected first, because a draft cannot change while its stream is open.
#[derive(Debug, Default)]
pub(super) struct Removal {
    policy: Policy,
    /// The groups by name, unless the policy ignores them.
    groups: Vec<(Vec<u8>, Group)>,
    names: Vec<Name>,
    /// Pending entries, each with the index of its group in `groups`.
    pending: Vec<(usize, StreamId, Pending)>,
}

impl Removal {
    /// Starts an empty removal.
    pub(super) fn new(stream: &Stream<'_>, policy: Policy) -> Self {
        let mut removal = Self {
            policy,
            ..Self::default()
        };
        if policy != Policy::KeepReferences {
            let groups = stream.groups().map(|(name, group)| (name.to_vec(), group));
            removal.groups = groups.collect();
        }
        removal
    }

    /// Returns an id above which the policy keeps every entry.
    pub(super) fn id_max(&self) -> StreamId {
        let positions = self.guards().map(|(_, group)| group.furthest().last);
        positions.min().unwrap_or(StreamId::MAX)
    }

    /// Returns the groups whose references keep an entry in the stream.
    fn guards(&self) -> impl Iterator<Item = &(Vec<u8>, Group)> {
        let is_guarded = self.policy == Policy::Acknowledged;
        self.groups.iter().filter(move |_| is_guarded)
    }

    /// Includes an id, with its entry if it has one. Returns `false` if the policy keeps it.
    pub(super) fn include(
        &mut self,
        stream: &Stream<'_>,
        id: StreamId,
        entry: Option<Entry<'_>>,
    ) -> bool {
        let (writer, number) = entry.map_or((0, 0), |entry| (entry.writer, entry.number));
        let is_kept = self.guards().any(|(name, group)| {
            !group.has_passed(stream, id, entry) || stream.pending(name, id).is_some()
        });
        if is_kept {
            return false;
        }
        if entry.is_some() {
            self.names.push(Name::entry(id));
        }
        if writer != 0 {
            self.names.push(Name::written(writer, number));
        }
        if self.policy == Policy::DeleteReferences {
            for (index, (name, _)) in self.groups.iter().enumerate() {
                let found = stream.pending(name, id);
                self.pending.extend(found.map(|found| (index, id, found)));
            }
        }
        true
    }

    /// Like [`Self::include`], for an entry that XADD is about to add.
    pub(super) fn include_new(
        &mut self,
        stream: &Stream<'_>,
        id: StreamId,
        concurrency: Concurrency,
    ) -> bool {
        // With several writers, a new entry is delivered even to a group whose position is beyond its id.
        let is_kept = concurrency.numbers_stream_entries() && self.guards().next().is_some();
        !is_kept && self.include(stream, id, None)
    }

    /// Removes everything that was included since the last call.
    pub(super) fn apply(&mut self, key: &[u8], draft: &mut Draft<'_>) {
        self.names.sort_unstable_by(|one, other| one[..].cmp(other));
        for part in self.names.chunk_by(|one, other| one[0] == other[0]) {
            match neighbours(key, part, draft) {
                Some(range) => {
                    draft.cut_stream(key, range);
                }
                None => remove_all(key, part, draft),
            }
        }
        self.names.clear();
        for (index, id, pending) in self.pending.drain(..) {
            pending.remove(GroupRef::new(key, &self.groups[index].0), id, draft);
        }
    }
}

/// Returns the indexes of the elements with these ascending names, if they are many and no other lies between them.
fn neighbours(key: &[u8], names: &[Name], draft: &Draft<'_>) -> Option<Range<usize>> {
    if names.len() < RANGE_MIN {
        return None;
    }
    let stream = Stream::of(draft, key);
    let start = stream.0.count_before(&names[0]);
    let range = start..start + names.len();
    let stored = stream.range(range.clone()).map(|(name, _)| name);
    let are_neighbours = stored.eq(names.iter().map(|name| &name[..]));
    are_neighbours.then_some(range)
}
