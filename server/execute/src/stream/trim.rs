//! Trimming of the oldest entries by MAXLEN or MINID.

use super::entry::Entry;
use super::id::StreamId;
use super::layout::{Name, Writer, id_in};
use super::removal::{Policy, Removal};
use super::view::Stream;
use crate::argument::integer;
use crate::refusal::{Done, Refusal};
use tandem_merge::Draft;
use tandem_proto::Reply;

/// Default of LIMIT with `~`.
const REMOVED_MAX: usize = 10_000;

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
    /// Most entries to remove.
    limit: usize,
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
            Some(0) => usize::MAX,
            Some(limit) => limit,
            None if self.is_approximate => REMOVED_MAX,
            None => usize::MAX,
        };
        let policy = self.policy.unwrap_or_default();
        Ok(Some(Trim {
            bound,
            limit,
            policy,
        }))
    }
}

impl Trim {
    /// Chooses the entries to remove after a writer adds `new`. Skips those that the policy keeps.
    pub(super) fn choose(&self, stream: &Stream<'_>, new: Option<(StreamId, Writer)>) -> Trimmed {
        let (candidates, count_max, new) = match self.bound {
            Bound::Length(length) => {
                let entries = stream.prefixed(&Name::entries());
                let excess = (entries.len() + usize::from(new.is_some())).saturating_sub(length);
                (entries, excess.min(self.limit), new)
            }
            Bound::Id(first) => {
                let older = stream.prefixed_while(&Name::entries(), |name, _| id_in(name) < first);
                (older, self.limit, new.filter(|(id, _)| *id < first))
            }
        };
        let mut removal = Removal::new(stream, self.policy);
        let id_max = removal.id_max();
        let count = stream
            .range(candidates)
            .take_while(|(name, _)| id_in(name) <= id_max)
            .filter(|(name, value)| removal.include(stream, id_in(name), Some(Entry::read(value))))
            .take(count_max)
            .count();
        let has_new = count < count_max
            && new.is_some_and(|(id, writer)| removal.include_new(stream, id, writer));
        Trimmed {
            removal,
            count,
            has_new,
        }
    }
}

/// `XTRIM key (MAXLEN | MINID) [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]`
pub(super) fn xtrim(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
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
    let mut trimmed = trim.choose(&Stream::open(draft, args[1])?, None);
    trimmed.removal.apply(args[1], draft);
    reply.integer(trimmed.count as i64);
    Ok(())
}
