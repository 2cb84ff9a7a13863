//! XGROUP.

use super::consumer::create;
use super::cursor::Cursor;
use super::group::begin;
use super::id::StreamId;
use super::layout::{GroupRef, Name};
use super::producers::configure_limits;
use super::refuse;
use super::state::State;
use super::unread::RANGES_MAX;
use super::view::{Stream, remove_all};
use crate::argument::{integer, is};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use std::ops::RangeInclusive;
use tandem_merge::Draft;
use tandem_proto::{CommandId, Reply, command};

/// `[MKSTREAM] [ENTRIESREAD entries-read] [UNREAD first last]...`
#[derive(Debug, Default)]
struct GroupOptions {
    creates_stream: bool,
    read: Option<u64>,
    /// Ranges below the position that the group has yet to read.
    unread: Vec<RangeInclusive<StreamId>>,
}

impl GroupOptions {
    /// Parses the options. Returns `None` if one is unknown.
    fn parse(mut rest: &[&[u8]], may_create: bool) -> Result<Option<Self>, Refusal> {
        let mut options = Self::default();
        while let [word, tail @ ..] = rest {
            rest = match tail {
                _ if may_create && is(word, "mkstream") => {
                    options.creates_stream = true;
                    tail
                }
                [read, tail @ ..] if is(word, "entriesread") => {
                    let read = integer(read)?;
                    if read < -1 {
                        let text = "value for ENTRIESREAD must be positive or -1";
                        return Err(Refusal::Message(text));
                    }
                    options.read = u64::try_from(read).ok();
                    tail
                }
                [first, last, tail @ ..] if !may_create && is(word, "unread") => {
                    options
                        .unread
                        .push(StreamId::parse(first, 0)?..=StreamId::parse(last, 0)?);
                    tail
                }
                _ => return Ok(None),
            };
        }
        Ok(Some(options))
    }

    /// Checks the unread ranges of a group at this position.
    fn check_unread(&self, last: StreamId) -> Done {
        let ranges = &self.unread;
        let is_valid = ranges.len() <= RANGES_MAX
            && ranges.is_sorted_by(|one, next| one.end() < next.start())
            && ranges
                .iter()
                .all(|ids| !ids.is_empty() && *ids.end() <= last);
        is_valid.then_some(()).ok_or(Refusal::Message(
            "UNREAD takes at most 1024 ranges in ascending order, none beyond the ID of the group",
        ))
    }
}

/// `XGROUP (CREATE | SETID | DESTROY | CREATECONSUMER | DELCONSUMER | HELP) ...`
pub(super) fn xgroup(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let &[_, name, key, group, ref rest @ ..] = args else {
        command::write_help(CommandId::XGroup.spec(), reply);
        return Ok(());
    };
    let group = GroupRef::new(key, group);
    let (creates, sets_id) = (is(name, "create"), is(name, "setid"));
    let options = match rest {
        [_, options @ ..] if creates || sets_id => GroupOptions::parse(options, creates)?,
        _ => Some(GroupOptions::default()),
    };
    let Some(options) = options else {
        refuse::options(args, reply);
        return Ok(());
    };
    let (exists, is_created, has_group) = {
        let stream = Stream::open(draft, key)?;
        (
            stream.exists(),
            stream.is_created(),
            stream.has_group(group.name),
        )
    };
    if !exists && !options.creates_stream {
        return Err(Refusal::Message(
            "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the \
             MKSTREAM option to create an empty stream automatically.",
        ));
    }
    if !has_group && !creates && !is(name, "destroy") {
        refuse::no_group_at(group, reply);
        return Ok(());
    }
    match rest {
        [start, ..] if creates || sets_id => {
            let state = State::read(&Stream::open(draft, key)?, env.stream_writer());
            let last = match *start {
                b"$" => state.last,
                b"-" if sets_id => StreamId::MIN,
                b"+" if sets_id => StreamId::MAX,
                start => StreamId::parse(start, 0)?,
            };
            options.check_unread(last)?;
            if creates && has_group {
                reply.error("BUSYGROUP Consumer Group name already exists");
                return Ok(());
            }
            if !is_created {
                // Remove the remains of a deleted stream.
                draft.drain(key);
                configure_limits(key, env.style, draft);
                state.write(key, draft);
            } else if creates {
                // Remove the remains of a deleted group.
                remove_group(group, usize::MAX, draft);
            }
            let cursor = Cursor {
                last,
                read: options.read.map(|read| read.min(state.added)),
                seen: state.masters().collect(),
                marks: None,
            };
            begin(group, cursor, options.unread, env, draft);
            reply.ok();
        }
        [consumer] if is(name, "createconsumer") => {
            reply.integer(create(group, consumer, env.wall_ms, draft)?.into());
        }
        [consumer] => reply.integer(remove_consumer(group, consumer, draft)?),
        _ => {
            remove_group(group, usize::MAX, draft);
            reply.integer(has_group.into());
        }
    }
    Ok(())
}

/// Removes a group, and at most `most` of its other elements. The order keeps what is left valid: an index by consumer
/// may name entries that are not pending, and a consumer outlasts its entries.
fn remove_group(group: GroupRef<'_>, mut most: usize, draft: &mut Draft<'_>) {
    for start in [
        Name::all_pending(group.name),
        Name::pending_by_consumer(group.name),
        Name::consumers(group.name),
        Name::cursors(group.name),
    ] {
        let range = Stream::of(draft, group.key).prefixed(&start);
        let count = range.len().min(most);
        draft.cut_stream(group.key, range.start..range.start + count);
        most -= count;
    }
    remove_all(
        group.key,
        &[Name::group(group.name), Name::releases(group.name)],
        draft,
    );
}

/// A group with so many pending entries that `XGROUP DESTROY` removes them in several records, to bound its memory.
///
/// The first record removes the group itself. Pending entries that a crash then leaves behind are invisible, and go
/// with the next `CREATE` or `DESTROY` of that name.
#[derive(Debug)]
pub struct LargeGroup<'a>(GroupRef<'a>);

impl<'a> LargeGroup<'a> {
    /// Number of elements per record. A pending entry has two.
    const PART: usize = 8192;

    /// Returns the group that a command destroys, if it is large.
    pub fn destroyed_by(id: CommandId, args: &[&'a [u8]], draft: &Draft<'_>) -> Option<Self> {
        let (CommandId::XGroup, &[_, name, key, group]) = (id, args) else {
            return None;
        };
        let stream = Stream::open(draft, key).ok()?;
        let is_large = is(name, "destroy")
            && stream.has_group(group)
            && stream.prefixed(&Name::all_pending(group)).len() > Self::PART / 2;
        is_large.then(|| Self(GroupRef::new(key, group)))
    }

    /// Drafts the next record, which is empty once nothing is left.
    pub fn remove_part(&self, draft: &mut Draft<'_>) {
        remove_group(self.0, Self::PART, draft);
    }
}

/// Removes a consumer, and returns how many pending entries it had.
fn remove_consumer(
    group: GroupRef<'_>,
    consumer: &[u8],
    draft: &mut Draft<'_>,
) -> Result<i64, Refusal> {
    let theirs: Vec<_> = Stream::open(draft, group.key)?
        .pending_between(group.name, Some(consumer), StreamId::ALL)
        .collect();
    for (id, pending) in &theirs {
        pending.remove(group, *id, draft);
    }
    remove_all(group.key, &[Name::consumer(group.name, consumer)], draft);
    Ok(theirs.len() as i64)
}
