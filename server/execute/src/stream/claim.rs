//! XCLAIM and XAUTOCLAIM, which transfer pending entries to another consumer.

use super::consumer::{record_activity, record_attempt};
use super::id::StreamId;
use super::layout::GroupRef;
use super::pending::Pending;
use super::refuse;
use super::view::Stream;
use crate::argument::{integer_from, is};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use tandem_merge::Draft;
use tandem_proto::{Reply, number};

/// Largest `COUNT` of `XAUTOCLAIM`, as in Redis.
const COUNT_MAX: usize = isize::MAX as usize / 16;
/// Number of pending entries that XAUTOCLAIM examines for each one that it may return.
const ATTEMPTS: usize = 10;

/// The claiming consumer and its options.
struct Claim<'a> {
    group: GroupRef<'a>,
    consumer: &'a [u8],
    /// Minimum idle time of an entry that can be claimed.
    idle_ms: u64,
    delivered_ms: u64,
    /// New delivery count. With `None`, the count is incremented unless `JUSTID` is given.
    count: Option<u64>,
    only_ids: bool,
    /// FORCE: entries that are not pending are claimed too.
    forces: bool,
}

/// Result of claiming an entry.
enum Outcome {
    Taken,
    /// The entry is not idle for long enough, or not pending.
    Kept,
    /// The entry was deleted from the stream, and is now removed from the pending entries.
    Gone,
}

impl<'a> Claim<'a> {
    /// Parses the common arguments of both commands: `key group consumer min-idle-time`.
    fn new(args: &[&'a [u8]], refusal: &'static str, env: &Env<'_>) -> Result<Self, Refusal> {
        Ok(Self {
            group: GroupRef::new(args[1], args[2]),
            consumer: args[3],
            idle_ms: milliseconds(args[4], refusal)?.max(0) as u64,
            delivered_ms: env.wall_ms,
            count: None,
            only_ids: false,
            forces: false,
        })
    }

    /// Sets the delivery time. A time in the future is replaced by the current time.
    fn set_time(&mut self, time: i64, env: &Env<'_>) {
        let time = u64::try_from(time).ok().filter(|time| *time <= env.wall_ms);
        self.delivered_ms = time.unwrap_or(env.wall_ms);
    }

    /// Claims an entry, and writes it to the reply.
    fn take(
        &self,
        id: StreamId,
        draft: &mut Draft<'_>,
        env: &Env<'_>,
        reply: &mut Reply<'_>,
    ) -> Result<Outcome, Refusal> {
        let (before, exists) = {
            let stream = Stream::open(draft, self.group.key)?;
            let pending = stream.pending(self.group.name, id);
            let entry = stream.entry(id);
            if let Some(entry) = entry {
                let is_free = match &pending {
                    Some(pending) => pending.is_idle(self.idle_ms, env.wall_ms),
                    None => self.forces,
                };
                if !is_free {
                    return Ok(Outcome::Kept);
                }
                if self.only_ids {
                    id.answer(reply);
                } else {
                    entry.answer(id, reply);
                }
            }
            (pending, entry.is_some())
        };
        if !exists {
            if let Some(pending) = before {
                pending.remove(self.group, id, draft);
            }
            return Ok(Outcome::Gone);
        }
        // FORCE counts as a delivery of its own.
        let count = before.as_ref().map_or(1, |before| before.count);
        let count = self.count.unwrap_or(count + u64::from(!self.only_ids));
        let pending = Pending::delivered(self.consumer, self.delivered_ms, count);
        pending.write(self.group, id, before.as_ref(), draft);
        Ok(Outcome::Taken)
    }

    /// Creates the consumer, and updates its times.
    fn finish(&self, taken: usize, draft: &mut Draft<'_>, env: &Env<'_>) -> Done {
        if taken > 0 {
            let before =
                Stream::open(draft, self.group.key)?.consumer(self.group.name, self.consumer);
            record_activity(self.group, self.consumer, before, env.wall_ms, true, draft);
        } else {
            record_attempt(self.group, self.consumer, env.wall_ms, draft);
        }
        Ok(())
    }
}

fn milliseconds(text: &[u8], refusal: &'static str) -> Result<i64, Refusal> {
    number::parse_i64(text).ok_or(Refusal::Message(refusal))
}

/// `XCLAIM key group consumer min-idle-time id... [IDLE ms] [TIME unix-time-ms] [RETRYCOUNT count] [FORCE]
/// [JUSTID] [LASTID last-id]`
pub(super) fn xclaim(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let group = GroupRef::new(args[1], args[2]);
    let Some(found) = Stream::open(draft, group.key)?.group(group.name) else {
        refuse::no_group(group, "", reply);
        return Ok(());
    };
    let refusal = "Invalid min-idle-time argument for XCLAIM";
    let mut claim = Claim::new(args, refusal, env)?;
    let ids: Vec<StreamId> = args[5..]
        .iter()
        .map_while(|text| StreamId::parse(text, 0).ok())
        .collect();
    let mut last = StreamId::MIN;
    let mut rest = &args[5 + ids.len()..];
    while let [word, tail @ ..] = rest {
        rest = match tail {
            _ if is(word, "force") => {
                claim.forces = true;
                tail
            }
            _ if is(word, "justid") => {
                claim.only_ids = true;
                tail
            }
            [value, tail @ ..] if is(word, "idle") => {
                let idle = milliseconds(value, "Invalid IDLE option argument for XCLAIM")?;
                claim.set_time((env.wall_ms as i64).wrapping_sub(idle), env);
                tail
            }
            [value, tail @ ..] if is(word, "time") => {
                let time = milliseconds(value, "Invalid TIME option argument for XCLAIM")?;
                claim.set_time(time, env);
                tail
            }
            [value, tail @ ..] if is(word, "retrycount") => {
                let count = milliseconds(value, "Invalid RETRYCOUNT option argument for XCLAIM")?;
                claim.count = u64::try_from(count).ok();
                tail
            }
            [value, tail @ ..] if is(word, "lastid") => {
                last = StreamId::parse(value, 0)?;
                tail
            }
            _ => {
                let word = String::from_utf8_lossy(word);
                reply.error_display(format_args!("ERR Unrecognized XCLAIM option '{word}'"));
                return Ok(());
            }
        };
    }
    let furthest = found.furthest();
    if last > furthest.last {
        let cursor = super::cursor::Cursor {
            last,
            ..furthest.clone()
        };
        found.advance(group, cursor, StreamId::MIN, env, draft);
    }
    let mut entries = Vec::new();
    let mut taken = 0;
    for id in ids {
        let mut entry = Reply::new(&mut entries, reply.protocol());
        if let Outcome::Taken = claim.take(id, draft, env, &mut entry)? {
            taken += 1;
        }
    }
    claim.finish(taken, draft, env)?;
    reply.array(taken);
    reply.raw(&entries);
    Ok(())
}

/// `XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]`
pub(super) fn xautoclaim(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let group = GroupRef::new(args[1], args[2]);
    let refusal = "Invalid min-idle-time argument for XAUTOCLAIM";
    let mut claim = Claim::new(args, refusal, env)?;
    let start = StreamId::parse_start(args[5])?;
    let mut count = 100;
    let mut rest = &args[6..];
    while let [word, tail @ ..] = rest {
        rest = match tail {
            [value, tail @ ..] if is(word, "count") => {
                count = integer_from(1, value, "COUNT must be > 0")?;
                if count > COUNT_MAX {
                    return Err(Refusal::Message("COUNT must be > 0"));
                }
                tail
            }
            _ if is(word, "justid") => {
                claim.only_ids = true;
                tail
            }
            _ => return Err(Refusal::Syntax),
        };
    }
    let candidates: Vec<StreamId> = {
        let stream = Stream::open(draft, group.key)?;
        if !stream.has_group(group.name) {
            refuse::no_group(group, "", reply);
            return Ok(());
        }
        let pending = stream.pending_between(group.name, None, start..=StreamId::MAX);
        let ids = pending.map(|(id, _)| id);
        ids.take(count.saturating_mul(ATTEMPTS).saturating_add(1))
            .collect()
    };
    let (mut entries, mut taken, mut gone) = (Vec::new(), 0, Vec::new());
    let mut next = StreamId::MIN;
    for (at, id) in candidates.into_iter().enumerate() {
        if taken + gone.len() == count || at == count.saturating_mul(ATTEMPTS) {
            next = id;
            break;
        }
        let mut entry = Reply::new(&mut entries, reply.protocol());
        match claim.take(id, draft, env, &mut entry)? {
            Outcome::Taken => taken += 1,
            Outcome::Kept => {}
            Outcome::Gone => gone.push(id),
        }
    }
    claim.finish(taken, draft, env)?;
    reply.array(3);
    next.answer(reply);
    reply.array(taken);
    reply.raw(&entries);
    reply.array(gone.len());
    for id in gone {
        id.answer(reply);
    }
    Ok(())
}
