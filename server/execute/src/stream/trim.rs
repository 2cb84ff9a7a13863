//! Trimming of the oldest entries by MAXLEN or MINID.

use super::entry::Entry;
use super::id::StreamId;
use super::layout::{Name, id_in};
use super::view::Stream;
use crate::argument::integer;
use crate::refusal::{Done, Refusal};
use std::ops::Range;
use tandem_merge::{Draft, Kind};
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
}

/// Reads the options of XTRIM and XADD.
#[derive(Debug, Default)]
pub(super) struct TrimOptions {
    bound: Option<Bound>,
    is_approximate: bool,
    limit: Option<usize>,
}

impl TrimOptions {
    /// Parses an option, and returns the number of arguments that it consumed, or 0 if it is not a trimming option.
    pub(super) fn take(&mut self, args: &[&[u8]]) -> Result<usize, Refusal> {
        let [name, rest @ ..] = args else {
            return Ok(0);
        };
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
        Ok(Some(Trim { bound, limit }))
    }
}

impl Trim {
    /// Returns the indexes of the entries to remove after `new` is added, and whether `new` is removed too.
    pub(super) fn choose(
        &self,
        stream: &Stream<'_>,
        new: Option<StreamId>,
    ) -> (Range<usize>, bool) {
        let entries = stream.prefixed(&Name::entries());
        let all = entries.len() + usize::from(new.is_some());
        let (excess, takes_new) = match self.bound {
            Bound::Length(length) => {
                let excess = all.saturating_sub(length);
                (excess, excess > entries.len())
            }
            Bound::Id(first) => {
                let older = stream.prefixed_while(&Name::entries(), |name, _| id_in(name) < first);
                (older.len(), new.is_some_and(|new| new < first))
            }
        };
        let excess = excess.min(entries.len());
        let end = entries.start + excess.min(self.limit);
        (entries.start..end, takes_new && excess < self.limit)
    }
}

/// Returns the names of all elements that belong to the entries at these indexes.
pub(super) fn names_at(stream: &Stream<'_>, indexes: Range<usize>) -> Vec<Name> {
    let names = stream.range(indexes).flat_map(|(name, value)| {
        let entry = Entry::read(value);
        let written = (entry.writer != 0).then(|| Name::written(entry.writer, entry.number));
        [Some(Name::entry(id_in(name))), written]
    });
    names.flatten().collect()
}

/// Removes elements.
pub(super) fn remove_all(key: &[u8], names: &[Name], draft: &mut Draft<'_>) {
    for name in names {
        draft.remove(key, Kind::Stream, name);
    }
}

/// `XTRIM key (MAXLEN | MINID) [= | ~] threshold [LIMIT count]`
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
    let (count, names) = {
        let stream = Stream::open(draft, args[1])?;
        let (indexes, _) = trim.choose(&stream, None);
        (indexes.len(), names_at(&stream, indexes))
    };
    remove_all(args[1], &names, draft);
    reply.integer(count as i64);
    Ok(())
}
