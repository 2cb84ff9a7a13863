//! XDEL, XDELEX and XACKDEL.

use super::id::StreamId;
use super::layout::GroupRef;
use super::pending::acknowledge;
use super::removal::{Policy, Removal};
use super::state::State;
use super::view::Stream;
use crate::argument::{integer_from, is};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use tandem_merge::Draft;
use tandem_proto::Reply;

/// The result for one id, with its number in the replies of XDELEX and XACKDEL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// There is no such entry, or for XACKDEL no such pending entry.
    Missing = -1,
    Deleted = 1,
    /// ACKED keeps the entry, because a group refers to it.
    Referenced = 2,
}

/// The entries to delete.
struct DeleteRequest<'r, 'a> {
    key: &'a [u8],
    /// The group that acknowledges the entries first. Entries that are not pending there are left alone.
    group: Option<&'a [u8]>,
    policy: Policy,
    ids: &'r [&'a [u8]],
}

impl<'r, 'a> DeleteRequest<'r, 'a> {
    /// Parses `[KEEPREF | DELREF | ACKED] IDS numids id...`, in any order.
    fn parse(
        key: &'a [u8],
        group: Option<&'a [u8]>,
        mut rest: &'r [&'a [u8]],
    ) -> Result<Self, Refusal> {
        let (mut policy, mut ids) = (None, None);
        while let [word, tail @ ..] = rest {
            rest = match (Policy::parse(word), tail) {
                (Some(named), _) if policy.is_none() => {
                    policy = Some(named);
                    tail
                }
                (_, [count, tail @ ..]) if is(word, "ids") => {
                    let count = integer_from(1, count, "Number of IDs must be a positive integer")?;
                    let split = tail.split_at_checked(count);
                    let (listed, tail) = split.ok_or(Refusal::Message(
                        "The `numids` parameter must match the number of arguments",
                    ))?;
                    ids = Some(listed);
                    tail
                }
                _ => return Err(Refusal::Syntax),
            };
        }
        Ok(Self {
            key,
            group,
            policy: policy.unwrap_or_default(),
            ids: ids.ok_or(Refusal::Syntax)?,
        })
    }

    /// Deletes the entries in order. As in Redis, the ids are parsed only if the stream and the group exist.
    fn run(&self, draft: &mut Draft<'_>, env: &Env<'_>) -> Result<Vec<Outcome>, Refusal> {
        let (mut removal, mut state) = {
            let stream = Stream::open(draft, self.key)?;
            if !stream.is_created() || self.group.is_some_and(|name| !stream.has_group(name)) {
                return Ok(vec![Outcome::Missing; self.ids.len()]);
            }
            let state = State::read(&stream, env.stream_writer());
            (Removal::new(&stream, self.policy), state)
        };
        let (mut outcomes, mut greatest) = (Vec::new(), None);
        for id in StreamId::parse_all(self.ids)? {
            if let Some(group) = self.group
                && !acknowledge(GroupRef::new(self.key, group), id, draft)?
            {
                outcomes.push(Outcome::Missing);
                continue;
            }
            let outcome = {
                let stream = Stream::open(draft, self.key)?;
                let entry = stream.entry(id);
                if !removal.include(&stream, id, entry) {
                    Outcome::Referenced
                } else if entry.is_some() {
                    greatest = greatest.max(Some(id));
                    Outcome::Deleted
                } else if self.group.is_some() {
                    // The entry was deleted while it was pending.
                    Outcome::Deleted
                } else {
                    Outcome::Missing
                }
            };
            removal.apply(self.key, draft);
            outcomes.push(outcome);
        }
        if let Some(id) = greatest
            && records_deleted_id(&Stream::of(draft, self.key), env)
            && state.remove(id)
        {
            state.write(self.key, draft);
        }
        Ok(outcomes)
    }
}

/// Whether a deletion that leaves this stream raises `max-deleted-entry-id`. That write survives a concurrent `DEL` as
/// an empty stream. A sole primary accepts this, unless no entry or group is left whose counts depend on the id.
fn records_deleted_id(stream: &Stream<'_>, env: &Env<'_>) -> bool {
    if !env.concurrency.is_possible() {
        return true;
    }
    env.concurrency.has_successive_writers() && (stream.length() > 0 || stream.groups().len() > 0)
}

/// `XDEL key id...`
pub(super) fn xdel(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let request = DeleteRequest {
        key: args[1],
        group: None,
        policy: Policy::KeepReferences,
        ids: &args[2..],
    };
    let outcomes = request.run(draft, env)?;
    let deleted = outcomes.iter().filter(|one| **one == Outcome::Deleted);
    reply.integer(deleted.count() as i64);
    Ok(())
}

/// `XDELEX key [KEEPREF | DELREF | ACKED] IDS numids id...`, and `XACKDEL key group` with the same options.
pub(super) fn xdelex(
    acknowledges: bool,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    // Redis reports a wrong type before wrong options.
    Stream::open(draft, args[1])?;
    let (group, options) = if acknowledges {
        (Some(args[2]), &args[3..])
    } else {
        (None, &args[2..])
    };
    let outcomes = DeleteRequest::parse(args[1], group, options)?.run(draft, env)?;
    reply.array(outcomes.len());
    for outcome in outcomes {
        reply.integer(outcome as i64);
    }
    Ok(())
}
