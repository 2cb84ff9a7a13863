//! Trimming of the oldest entries by MAXLEN or MINID.

use super::entry::Entry;
use super::id::StreamId;
use super::layout::{Name, id_in};
use super::removal::{Policy, Removal};
use super::state::State;
use super::view::Stream;
use crate::argument::{integer, or_unlimited};
use crate::env::Style;
use crate::refusal::{Done, Refusal};
use std::ops::Range;
use tandem_merge::{Concurrency, Draft};
use tandem_proto::Reply;

/// Default of LIMIT with `~`, in steps.
const STEPS_MAX: usize = 100;

/// The entries to keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Bound {
    /// This number of the newest entries.
    Length(usize),
    /// The entries from this id on.
    Id(StreamId),
}

/// Options for trimming.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Trim {
    bound: Bound,
    is_approximate: bool,
    /// Most entries to remove; `None` for the default.
    limit: Option<usize>,
    policy: Policy,
}

/// The entries that trimming removes.
#[derive(Debug, Default)]
pub(super) struct Trimmed {
    pub(super) removal: Removal,
    /// Number of stored entries among them.
    count: usize,
    /// Whether the entry that XADD is adding is among them.
    pub(super) has_new: bool,
}

/// Reads the options of XTRIM and XADD.
#[derive(Debug, Default)]
pub(super) struct TrimOptions {
    bound: Option<Bound>,
    is_approximate: bool,
    limit: Option<usize>,
    policy: Option<Policy>,
}

impl TrimOptions {
    /// Parses an option, and returns the number of arguments that it consumed, or 0 if it is not a trimming option.
    pub(super) fn take(&mut self, args: &[&[u8]]) -> Result<usize, Refusal> {
        let [name, rest @ ..] = args else {
            return Ok(0);
        };
        if let (None, Some(policy)) = (self.policy, Policy::parse(name)) {
            self.policy = Some(policy);
            return Ok(1);
        }
        let is = |word: &str| !rest.is_empty() && crate::argument::is(name, word);
        if is("limit") {
            let negative = Refusal::Message("The LIMIT argument must be >= 0.");
            let limit = usize::try_from(integer(rest[0])?).map_err(|_| negative)?;
            self.limit = Some(limit);
            return Ok(2);
        }
        let is_length = is("maxlen");
        if !is_length && !is("minid") {
            return Ok(0);
        }
        if self.bound.is_some() {
            return Err(Refusal::Message(
                "syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        let (taken, value) = match rest {
            [b"~" | b"=", value, ..] => (3, *value),
            [value, ..] => (2, *value),
            [] => return Err(Refusal::Syntax),
        };
        self.is_approximate = taken == 3 && rest[0] == b"~";
        self.bound = Some(if is_length {
            let negative = Refusal::Message("The MAXLEN argument must be >= 0.");
            Bound::Length(usize::try_from(integer(value)?).map_err(|_| negative)?)
        } else {
            Bound::Id(StreamId::parse(value, 0)?)
        });
        Ok(taken)
    }

    /// Validates and combines the options.
    pub(super) fn finish(&self) -> Result<Option<Trim>, Refusal> {
        let Some(bound) = self.bound else {
            return match self.limit {
                None | Some(0) => Ok(None),
                Some(_) => Err(Refusal::Message(
                    "syntax error, LIMIT cannot be used without specifying a trimming strategy",
                )),
            };
        };
        let limit = match self.limit {
            Some(_) if !self.is_approximate => {
                return Err(Refusal::Message(
                    "syntax error, LIMIT cannot be used without the special ~ option",
                ));
            }
            None if self.is_approximate => None,
            None | Some(0) => Some(usize::MAX),
            limit => limit,
        };
        let policy = self.policy.unwrap_or_default();
        Ok(Some(Trim {
            bound,
            is_approximate: self.is_approximate,
            limit,
            policy,
        }))
    }
}

impl Trim {
    /// Chooses the entries to remove after a writer adds `new`. Skips those that the policy keeps.
    pub(super) fn choose(
        &self,
        stream: &Stream<'_>,
        state: &State,
        new: Option<(StreamId, Concurrency)>,
        style: Style,
    ) -> Trimmed {
        let entries = stream.prefixed(&Name::entries());
        let total = entries.len() + usize::from(new.is_some());
        let (candidates, excess, new) = match self.bound {
            Bound::Length(length) => (entries.clone(), total.saturating_sub(length), new),
            Bound::Id(first) => {
                let older = stream.prefixed_while(&Name::entries(), |name, _| id_in(name) < first);
                let new = new.filter(|(id, _)| *id < first);
                (older.clone(), older.len() + usize::from(new.is_some()), new)
            }
        };
        let default = STEPS_MAX.saturating_mul(if style.trim_step == 0 {
            100
        } else {
            style.trim_step
        });
        let mut count_max = excess.min(self.limit.unwrap_or(default));
        if self.is_approximate && self.policy == Policy::default() && count_max < total {
            count_max = whole_steps(stream, state, entries, count_max, style);
        }
        let mut removal = Removal::new(stream, self.policy);
        let id_max = removal.id_max();
        let count = stream
            .range(candidates)
            .take_while(|(name, _)| id_in(name) <= id_max)
            .filter(|(name, value)| removal.include(stream, id_in(name), Some(Entry::read(value))))
            .take(count_max)
            .count();
        let has_new = count < count_max
            && new.is_some_and(|(id, concurrency)| removal.include_new(stream, id, concurrency));
        Trimmed {
            removal,
            count,
            has_new,
        }
    }
}

/// Rounds a number of the oldest entries down to whole steps of `~`.
///
/// Redis removes whole nodes, and applications expect similar lengths. Like a node, a step ends after a number of
/// entries, counted from the first entry ever, and before the entry that would make it too large.
fn whole_steps(
    stream: &Stream<'_>,
    state: &State,
    entries: Range<usize>,
    count: usize,
    style: Style,
) -> usize {
    let step = or_unlimited(style.trim_step);
    let gone = (state.added as usize).saturating_sub(entries.len());
    let aligned = count.saturating_sub((gone % step).saturating_add(count) % step);
    if aligned == count || style.trim_step_bytes == 0 {
        return aligned;
    }
    let rest = stream.range(entries.start + aligned..entries.end);
    // The entry that XADD is adding is not stored yet.
    let sizes = rest.map(|(_, value)| value.len()).chain([0]);
    let mut rounded = aligned;
    let mut step_bytes = 0;
    for (index, bytes) in (aligned..=count).zip(sizes) {
        step_bytes += bytes;
        if step_bytes >= style.trim_step_bytes {
            rounded = index;
            step_bytes = bytes;
        }
    }
    rounded
}

/// `XTRIM key (MAXLEN | MINID) [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]`
pub(super) fn xtrim(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    style: Style,
    reply: &mut Reply<'_>,
) -> Done {
    let mut options = TrimOptions::default();
    let mut rest = &args[2..];
    while !rest.is_empty() {
        match options.take(rest)? {
            0 => return Err(Refusal::Syntax),
            taken => rest = &rest[taken..],
        }
    }
    let trim = options.finish()?.ok_or(Refusal::Message(
        "syntax error, XTRIM must be called with a trimming strategy",
    ))?;
    let mut trimmed = {
        let stream = Stream::open(draft, args[1])?;
        trim.choose(&stream, &State::read(&stream, 0), None, style)
    };
    trimmed.removal.apply(args[1], draft);
    reply.integer(trimmed.count as i64);
    Ok(())
}
