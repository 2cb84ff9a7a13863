//! ZRANGE and its legacy variants, ZRANGESTORE, ZCOUNT, ZLEXCOUNT, and the removal of ranges.

use super::bounds::{Names, Scores};
use super::{answer_members, is_zset, store};
use crate::argument::{integer, is};
use crate::refusal::{Done, Refusal};
use smallvec::SmallVec;
use std::ops::Range;
use tandem_merge::{Bounds, Draft, Elements, Kind, Wanted, indexes, score};
use tandem_proto::{CommandId, Reply};

/// Most members of a sorted set that is stored without its order by score.
const UNSORTED_MAX: usize = 32;

/// Meaning of the bounds of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Name,
}

/// A range of members.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Span<'a> {
    /// From one index to another, both inclusive.
    Ranks(i64, i64),
    Scores(Scores),
    Names(Names<'a>),
}

impl<'a> Span<'a> {
    fn parse(by: By, min: &'a [u8], max: &'a [u8]) -> Result<Self, Refusal> {
        Ok(match by {
            By::Rank => Self::Ranks(integer(min)?, integer(max)?),
            By::Score => Self::Scores(Scores::parse(min, max)?),
            By::Name => Self::Names(Names::parse(min, max)?),
        })
    }

    /// Parses the bounds of a removal.
    fn removed(id: CommandId, bounds: &[&'a [u8]]) -> Result<Self, Refusal> {
        let by = match id {
            CommandId::ZRemRangeByRank => By::Rank,
            CommandId::ZRemRangeByScore => By::Score,
            _ => By::Name,
        };
        Self::parse(by, bounds[0], bounds[1])
    }

    fn bounds(self) -> Option<Bounds> {
        match self {
            Self::Ranks(start, stop) => Some(Bounds::Ranks(start, stop)),
            Self::Scores(scores) => Some(scores.bounds()),
            Self::Names(_) => None,
        }
    }

    fn find(self, elements: &Elements<'_>) -> Range<usize> {
        match self {
            Self::Ranks(start, stop) => indexes(start, stop, elements.len()),
            Self::Scores(scores) => scores.find(elements),
            Self::Names(names) => names.find(elements),
        }
    }
}

/// Arguments of a command of the ZRANGE family.
struct RangeRequest<'a> {
    span: Span<'a>,
    is_reversed: bool,
    with_scores: bool,
    offset: i64,
    /// Negative for all.
    count: i64,
}

impl<'a> RangeRequest<'a> {
    /// Parses `min max [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`. The legacy commands imply the first
    /// two options by their names (`zrangeGenericCommand` in Redis' `t_zset.c`).
    fn parse(id: CommandId, args: &[&'a [u8]]) -> Result<Self, Refusal> {
        use CommandId::{
            ZRange, ZRangeByLex, ZRangeByScore, ZRangeStore, ZRevRange, ZRevRangeByLex,
            ZRevRangeByScore,
        };
        let is_unified = matches!(id, ZRange | ZRangeStore);
        let mut by = match id {
            ZRangeByScore | ZRevRangeByScore => Some(By::Score),
            ZRangeByLex | ZRevRangeByLex => Some(By::Name),
            ZRevRange => Some(By::Rank),
            _ => None,
        };
        let mut is_reversed = matches!(id, ZRevRange | ZRevRangeByScore | ZRevRangeByLex);
        let (mut with_scores, mut offset, mut count) = (false, 0, -1);
        let mut options = &args[2..];
        while let [option, rest @ ..] = options {
            options = rest;
            if id != ZRangeStore && is(option, "withscores") {
                with_scores = true;
            } else if let (true, [first, second, rest @ ..]) = (is(option, "limit"), rest) {
                (offset, count) = (integer(first)?, integer(second)?);
                options = rest;
            } else if is_unified && !is_reversed && is(option, "rev") {
                is_reversed = true;
            } else if by.is_none() && is(option, "bylex") {
                by = Some(By::Name);
            } else if by.is_none() && is(option, "byscore") {
                by = Some(By::Score);
            } else {
                return Err(Refusal::Syntax);
            }
        }
        let by = by.unwrap_or(By::Rank);
        if count != -1 && by == By::Rank {
            return Err(Refusal::Message(
                "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        if with_scores && by == By::Name {
            return Err(Refusal::Message(
                "syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        let is_swapped = is_reversed && by != By::Rank;
        let (min, max) = if is_swapped {
            (args[1], args[0])
        } else {
            (args[0], args[1])
        };
        Ok(Self {
            span: Span::parse(by, min, max)?,
            is_reversed,
            with_scores,
            offset,
            count,
        })
    }

    /// Returns the indexes of the requested members.
    fn find(&self, elements: &Elements<'_>) -> Range<usize> {
        if let (Span::Ranks(start, stop), true) = (self.span, self.is_reversed) {
            let Range { start, end } = indexes(start, stop, elements.len());
            return elements.len() - end..elements.len() - start;
        }
        let Range { start, end } = self.span.find(elements);
        if matches!(self.span, Span::Ranks(..)) {
            return start..end;
        }
        // A negative offset yields an empty range.
        let offset = usize::try_from(self.offset).unwrap_or(usize::MAX);
        let offset = offset.min(end - start);
        let count = usize::try_from(self.count).unwrap_or(usize::MAX);
        let count = count.min(end - start - offset);
        if self.is_reversed {
            end - offset - count..end - offset
        } else {
            start + offset..start + offset + count
        }
    }
}

/// `ZRANGE key min max [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`, `ZREVRANGE`,
/// `ZRANGEBYSCORE`, `ZREVRANGEBYSCORE`, `ZRANGEBYLEX`, `ZREVRANGEBYLEX`
pub(crate) fn zrange(
    id: CommandId,
    args: &[&[u8]],
    draft: &Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let request = RangeRequest::parse(id, &args[2..])?;
    is_zset(draft, args[1])?;
    let elements = draft.by_score(args[1]);
    let range = request.find(&elements);
    let (count, with_scores) = (range.len(), request.with_scores);
    let found = elements.range(range);
    let found = found.map(|(member, value)| (member, score(value)));
    if request.is_reversed {
        answer_members(found.rev(), count, with_scores, reply);
    } else {
        answer_members(found, count, with_scores, reply);
    }
    Ok(())
}

/// `ZRANGESTORE destination source min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]`
pub(crate) fn zrangestore(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let request = RangeRequest::parse(CommandId::ZRangeStore, &args[3..])?;
    is_zset(draft, args[2])?;
    let elements = draft.by_score(args[2]);
    let found = elements.range(request.find(&elements));
    let found: Vec<_> = found
        .map(|(member, value)| (member.to_vec(), score(value)))
        .collect();
    drop(elements);
    store(args[1], &found, draft, reply)
}

/// `ZCOUNT key min max`, `ZLEXCOUNT key min max`
pub(crate) fn count(
    id: CommandId,
    args: &[&[u8]],
    draft: &Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let by = if id == CommandId::ZLexCount {
        By::Name
    } else {
        By::Score
    };
    let span = Span::parse(by, args[2], args[3])?;
    is_zset(draft, args[1])?;
    let found = span.find(&draft.by_score(args[1]));
    reply.integer(found.len() as i64);
    Ok(())
}

/// `ZREMRANGEBYRANK | ZREMRANGEBYSCORE | ZREMRANGEBYLEX key min max`
pub(crate) fn remove(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let span = Span::removed(id, &args[2..])?;
    is_zset(draft, args[1])?;
    let mut found: Vec<Vec<u8>> = Vec::new();
    match span {
        // Sorting a small set takes longer than looking at all its members.
        Span::Scores(scores) if draft.element_count(args[1], Kind::Zset) <= UNSORTED_MAX => {
            let members = draft.elements(args[1], Kind::Zset);
            members
                .filter(|(_, value)| scores.contains(score(value)))
                .for_each(|(member, _)| found.push(member.to_vec()));
        }
        _ => {
            let elements = draft.by_score(args[1]);
            found.extend(
                elements
                    .range(span.find(&elements))
                    .map(|(member, _)| member.to_vec()),
            );
        }
    }
    for member in &found {
        draft.remove(args[1], Kind::Zset, member);
    }
    reply.integer(found.len() as i64);
    Ok(())
}

/// Returns the number of members that a removal of a range takes from a sorted set.
pub(crate) fn removed_count(id: CommandId, args: &[&[u8]], draft: &Draft<'_>) -> usize {
    let span = Span::removed(id, &args[2..]);
    span.map_or(0, |span| span.find(&draft.by_score(args[1])).len())
}

/// Returns the members that a command on a range uses, given its words after the key.
pub(crate) fn wanted<'a>(id: CommandId, words: &[&[u8]]) -> SmallVec<Wanted<'a>, 2> {
    if matches!(id, CommandId::ZRemRangeByRank | CommandId::ZRemRangeByScore) {
        let bounds = Span::removed(id, words).ok().and_then(Span::bounds);
        return bounds.map(Wanted::Removed).into_iter().collect();
    }
    let is_count = id == CommandId::ZCount;
    let id = if is_count {
        CommandId::ZRangeByScore
    } else {
        id
    };
    let Ok(request) = RangeRequest::parse(id, words) else {
        return SmallVec::new();
    };
    match request.span.bounds() {
        Some(Bounds::Ranks(start, stop)) if request.is_reversed => {
            SmallVec::from([Wanted::Range(Bounds::Ranks(-1 - stop, -1 - start))])
        }
        Some(Bounds::Scores(min, max)) if is_count || request.count >= 0 => {
            SmallVec::from([Wanted::Scored(min, &[]), Wanted::Scored(max, &[])])
        }
        bounds => bounds.map(Wanted::Range).into_iter().collect(),
    }
}
