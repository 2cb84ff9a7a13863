//! Turns the difference between two states of a stream into the commands that Redis sends to its own replicas.

use super::dump::position;
use super::entry::Entry;
use super::id::StreamId;
use super::layout::{Name, Subject, id_in};
use super::state::State;
use super::view::Stream;
use crate::redis::buffer::{Commands, word};
use crate::redis::commands::KeyCommand;
use std::collections::BTreeSet;
use tandem_merge::Draft;

/// Appends the commands that create a stream. Returns false, and appends nothing, if it has groups or no entries.
pub(crate) fn create(draft: &Draft<'_>, key: &[u8], out: &mut Commands) -> bool {
    let stream = Stream::of(draft, key);
    if stream.groups().len() > 0 || stream.ends().is_none() {
        return false;
    }
    let mut predicted = (StreamId::MIN, StreamId::MIN, 0);
    for (name, value) in stream.starting_with(Name::entries()) {
        add_entry(key, id_in(name), &Entry::read(value), out);
        predicted = (id_in(name), StreamId::MIN, predicted.2 + 1);
    }
    set_ids(key, &State::shown(&stream), predicted, out);
    true
}

/// Appends the commands for a record that has touched these elements. Returns false, and appends nothing, if Redis has
/// no commands for the change.
pub(crate) fn describe(
    before: &Draft<'_>,
    after: &Draft<'_>,
    key: &[u8],
    touched: &BTreeSet<&[u8]>,
    out: &mut Commands,
) -> bool {
    let (old, new) = (Stream::of(before, key), Stream::of(after, key));
    let difference = Difference {
        key,
        was: State::shown(&old),
        is: State::shown(&new),
        subjects: touched.iter().filter_map(|it| Subject::of(it)).collect(),
        old,
        new,
    };
    let has_commands = difference.has_commands();
    if has_commands {
        difference.entries(out);
        difference.groups(out);
    }
    has_commands
}

fn add_entry(key: &[u8], id: StreamId, entry: &Entry<'_>, out: &mut Commands) {
    // Unlike a `KeyCommand`, this does not copy the texts while the key is locked.
    let id = word(id);
    let mut args = vec![&b"XADD"[..], key, &id];
    args.extend(entry.texts());
    out.push(&args);
}

/// Sets the last id, the last deleted id and the number of additions, unless the follower has `predicted` them.
fn set_ids(key: &[u8], state: &State, predicted: (StreamId, StreamId, u64), out: &mut Commands) {
    if (state.last, state.removed, state.added) != predicted {
        let (last, added, removed) = (word(state.last), word(state.added), word(state.removed));
        out.push(&KeyCommand::set_ids(last, Some(added), Some(removed)).words(key));
    }
}

struct Difference<'a> {
    key: &'a [u8],
    old: Stream<'a>,
    new: Stream<'a>,
    was: State,
    is: State,
    subjects: BTreeSet<Subject<'a>>,
}

impl Difference<'_> {
    /// Whether commands can express the change. They cannot after some concurrent writes, above all for an entry of
    /// another master whose id is below the last one.
    fn has_commands(&self) -> bool {
        let (old, new) = (&self.old, &self.new);
        let is_plain = |subject: &Subject<'_>| match *subject {
            Subject::Entry(id) => {
                let name = Name::entry(id);
                let value = new.value(&name);
                value.is_none() || value == old.value(&name) || id > self.was.last
            }
            Subject::Group(group) => {
                old.has_group(group)
                    || !new.has_group(group)
                    || new.pending_count(group) == 0 && new.consumers(group).next().is_none()
            }
            Subject::Pending(group, id) => {
                new.pending(group, id).is_none() || new.entry(id).is_some()
            }
            Subject::Consumer(group, name) => {
                let mut pending = new.pending_between(group, Some(name), StreamId::ALL);
                new.consumer(group, name).is_some() || pending.next().is_none()
            }
        };
        old.is_created() == new.is_created()
            && self.is.last >= self.was.last
            && self.is.removed >= self.was.removed
            && self.subjects.iter().all(is_plain)
    }

    fn entries(&self, out: &mut Commands) {
        let (key, first) = (self.key, self.new.ends().map(|(first, _)| first));
        let mut predicted = (self.was.last, self.was.removed, self.was.added);
        let (mut is_trimmed, mut deleted) = (false, Vec::new());
        for subject in &self.subjects {
            let Subject::Entry(id) = *subject else {
                continue;
            };
            match (self.old.entry(id), self.new.entry(id)) {
                (None, Some(entry)) => {
                    add_entry(key, id, &entry, out);
                    predicted = (id, predicted.1, predicted.2.wrapping_add(1));
                }
                (Some(_), None) if first.is_none_or(|first| id < first) => is_trimmed = true,
                (Some(_), None) => {
                    deleted.push(word(id));
                    predicted.1 = predicted.1.max(id);
                }
                _ => {}
            }
        }
        match first {
            Some(first) if is_trimmed => out.push(&[b"XTRIM", key, b"MINID", &word(first)]),
            None if is_trimmed => out.push(&[b"XTRIM", key, b"MAXLEN", b"0"]),
            _ => {}
        }
        out.push_many((b"XDEL", key), |delete| {
            for id in &deleted {
                delete(&[id]);
            }
        });
        set_ids(key, &self.is, predicted, out);
    }

    fn groups(&self, out: &mut Commands) {
        let (key, old, new) = (self.key, &self.old, &self.new);
        for subject in &self.subjects {
            match *subject {
                Subject::Group(group) => self.group(group, out),
                Subject::Pending(group, id) if new.has_group(group) => {
                    self.pending(group, id, out);
                }
                Subject::Consumer(group, name) if new.has_group(group) => {
                    let verb: &[u8] = match (old.consumer(group, name), new.consumer(group, name)) {
                        (None, Some(_)) => b"CREATECONSUMER",
                        (Some(_), None) => b"DELCONSUMER",
                        _ => continue,
                    };
                    out.push(&[b"XGROUP", verb, key, group, name]);
                }
                _ => {}
            }
        }
    }

    fn group(&self, name: &[u8], out: &mut Commands) {
        let Some(group) = self.new.group(name) else {
            if self.old.has_group(name) {
                out.push(&[b"XGROUP", b"DESTROY", self.key, name]);
            }
            return;
        };
        let (last, read) = position(&self.new, &self.is, &group);
        let (is_new, read) = (
            !self.old.has_group(name),
            read.map_or_else(|| word(-1), word),
        );
        out.push(&KeyCommand::set_group(is_new, name, word(last), Some(read)).words(self.key));
    }

    fn pending(&self, group: &[u8], id: StreamId, out: &mut Commands) {
        let Some(pending) = self.new.pending(group, id) else {
            return out.push(&[b"XACK", self.key, group, &word(id)]);
        };
        let (id, time, count) = (word(id), word(pending.delivered_ms), word(pending.count));
        if out.is_for_tandem && pending.release.is_some() {
            return out.push(&KeyCommand::release(group, id, count).words(self.key));
        }
        let claim = KeyCommand::claim(group, &pending.consumer, id, count, "TIME", time);
        out.push(&claim.words(self.key));
    }
}
