//! ZUNION, ZINTER, ZDIFF, their STORE forms and ZINTERCARD. Sets take part with a score of 1.

use super::{answer_members, store};
use crate::argument::{float, integer, integer_from, is, keyword, or_unlimited};
use crate::refusal::{Done, Refusal};
use std::collections::HashMap;
use tandem_merge::{Draft, Kind, score};
use tandem_proto::{CommandId, Reply};

/// Function that combines the scores of a member in several sorted sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights of the sets that have the member.
    Count,
}

impl Aggregate {
    fn join(self, one: f64, other: f64) -> f64 {
        match self {
            Self::Sum | Self::Count => number_or_zero(one + other),
            Self::Min => one.min(other),
            Self::Max => one.max(other),
        }
    }
}

/// As in Redis, infinities that cancel each other make 0.
fn number_or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// An input key.
#[derive(Debug, Clone, Copy)]
struct Source<'a> {
    key: &'a [u8],
    /// `None`: the key does not exist.
    kind: Option<Kind>,
    weight: f64,
    /// Whether every member counts as 1, whatever its score.
    ignores_scores: bool,
}

impl Source<'_> {
    fn len(&self, draft: &Draft<'_>) -> usize {
        self.kind
            .map_or(0, |kind| draft.element_count(self.key, kind))
    }

    /// Returns the weighted score of a member. As in Redis, NaN is left to the aggregate function.
    fn score_of(&self, member: &[u8], draft: &Draft<'_>) -> Option<f64> {
        let value = draft.element(self.key, self.kind?, member)?;
        Some(self.weigh(&value))
    }

    /// Applies the weight. Members of a plain set have an empty value, which counts as 1.
    fn weigh(&self, value: &[u8]) -> f64 {
        let score = if self.ignores_scores || value.is_empty() {
            1.0
        } else {
            score(value)
        };
        score * self.weight
    }

    fn members<'d>(&self, draft: &'d Draft<'_>) -> impl Iterator<Item = (&'d [u8], f64)> {
        let kinds = self.kind.into_iter();
        let members = kinds.flat_map(|kind| draft.elements(self.key, kind));
        members.map(|(member, value)| (member, number_or_zero(self.weigh(&value))))
    }
}

/// Arguments of a command.
struct AlgebraRequest<'a> {
    sources: Vec<Source<'a>>,
    aggregate: Aggregate,
    with_scores: bool,
    /// 0 stands for no limit.
    limit: usize,
}

impl<'a> AlgebraRequest<'a> {
    /// Reads `numkeys key [key ...]` and the options that the command has
    /// (`zunionInterDiffGenericCommand` in Redis' `t_zset.c`).
    fn parse(id: CommandId, args: &[&'a [u8]], draft: &Draft<'_>) -> Result<Self, Refusal> {
        use CommandId::{ZDiff, ZDiffStore, ZInter, ZInterCard, ZUnion};
        let count = integer(args[0])?;
        if count < 1 {
            return Err(Refusal::NoInputKey(id.spec().name));
        }
        let split = args[1..].split_at_checked(count as usize);
        let (keys, mut options) = split.ok_or(Refusal::Syntax)?;
        let mut request = Self {
            sources: sources(keys, draft)?,
            aggregate: Aggregate::Sum,
            with_scores: false,
            limit: 0,
        };
        let has_weights = !matches!(id, ZDiff | ZDiffStore | ZInterCard);
        while let [option, rest @ ..] = options {
            options = if has_weights && is(option, "weights") {
                request.take_weights(rest)?
            } else if let (true, true, [word, rest @ ..]) =
                (has_weights, is(option, "aggregate"), rest)
            {
                let aggregates = [
                    ("sum", Aggregate::Sum),
                    ("min", Aggregate::Min),
                    ("max", Aggregate::Max),
                    ("count", Aggregate::Count),
                ];
                request.aggregate = keyword(word, aggregates).ok_or(Refusal::Syntax)?;
                rest
            } else if matches!(id, ZUnion | ZInter | ZDiff) && is(option, "withscores") {
                request.with_scores = true;
                rest
            } else if let (ZInterCard, true, [limit, rest @ ..]) = (id, is(option, "limit"), rest) {
                request.limit = integer_from(0, limit, "LIMIT can't be negative")?;
                rest
            } else {
                return Err(Refusal::Syntax);
            };
        }
        for source in &mut request.sources {
            source.ignores_scores = request.aggregate == Aggregate::Count;
        }
        Ok(request)
    }

    /// Parses one weight for each key, and returns the remaining arguments.
    fn take_weights<'r>(&mut self, args: &'r [&'a [u8]]) -> Result<&'r [&'a [u8]], Refusal> {
        let split = args.split_at_checked(self.sources.len());
        let (weights, rest) = split.ok_or(Refusal::Syntax)?;
        for (source, weight) in self.sources.iter_mut().zip(weights) {
            source.weight =
                float(weight).map_err(|_| Refusal::Message("weight value is not a float"))?;
        }
        Ok(rest)
    }

    /// The members of the result, in no particular order.
    fn members<'d>(mut self, id: CommandId, draft: &'d Draft<'_>) -> Vec<(&'d [u8], f64)> {
        use CommandId::{ZDiff, ZDiffStore, ZUnion, ZUnionStore};
        if matches!(id, ZDiff | ZDiffStore) {
            return self.difference(draft);
        }
        self.sources.sort_by_key(|source| source.len(draft));
        if matches!(id, ZUnion | ZUnionStore) {
            return self.union(draft);
        }
        let limit = or_unlimited(self.limit);
        self.intersection(draft).take(limit).collect()
    }

    fn union<'d>(&self, draft: &'d Draft<'_>) -> Vec<(&'d [u8], f64)> {
        let mut scores: HashMap<&[u8], f64> = HashMap::new();
        for (member, score) in self.sources.iter().flat_map(|one| one.members(draft)) {
            let joined = scores
                .get(member)
                .map(|old| self.aggregate.join(*old, score));
            scores.insert(member, joined.unwrap_or(score));
        }
        scores.into_iter().collect()
    }

    /// The members of the smallest source that all others have.
    fn intersection<'d>(&self, draft: &'d Draft<'_>) -> impl Iterator<Item = (&'d [u8], f64)> {
        let (smallest, others) = self.sources.split_at(1);
        let members = smallest.iter().flat_map(|source| source.members(draft));
        members.filter_map(move |(member, score)| {
            let mut others = others.iter().map(|other| other.score_of(member, draft));
            let joined = others.try_fold(score, |sum, one| Some(self.aggregate.join(sum, one?)));
            joined.map(|score| (member, score))
        })
    }

    /// The members of the first source that no other has.
    fn difference<'d>(&self, draft: &'d Draft<'_>) -> Vec<(&'d [u8], f64)> {
        let (first, others) = self.sources.split_at(1);
        let mut members: Vec<_> = first[0].members(draft).collect();
        members.retain(|(member, _)| {
            let mut others = others.iter();
            !others.any(|other| other.score_of(member, draft).is_some())
        });
        members
    }
}

fn sources<'a>(keys: &[&'a [u8]], draft: &Draft<'_>) -> Result<Vec<Source<'a>>, Refusal> {
    let source = |key: &&'a [u8]| match draft.kind(key) {
        kind @ (None | Some(Kind::Set | Kind::Zset)) => Ok(Source {
            key,
            kind,
            weight: 1.0,
            ignores_scores: false,
        }),
        Some(_) => Err(Refusal::WrongType),
    };
    keys.iter().map(source).collect()
}

/// `ZUNION | ZINTER | ZDIFF numkeys key [key ...] [WEIGHTS weight [weight ...]]
/// [AGGREGATE SUM | MIN | MAX | COUNT] [WITHSCORES]`
pub(crate) fn answer(
    id: CommandId,
    args: &[&[u8]],
    draft: &Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let request = AlgebraRequest::parse(id, &args[1..], draft)?;
    let with_scores = request.with_scores;
    let mut members = request.members(id, draft);
    members.sort_unstable_by(|(one, its), (other, theirs)| {
        let scores = its.partial_cmp(theirs);
        scores.map_or(one.cmp(other), |scores| scores.then(one.cmp(other)))
    });
    let count = members.len();
    answer_members(members.into_iter(), count, with_scores, reply);
    Ok(())
}

/// `ZUNIONSTORE | ZINTERSTORE | ZDIFFSTORE destination numkeys key [key ...] ...`
pub(crate) fn store_result(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let members = AlgebraRequest::parse(id, &args[2..], draft)?.members(id, draft);
    // The destination may be one of the sources.
    let members: Vec<(Vec<u8>, f64)> = members
        .into_iter()
        .map(|(member, score)| (member.to_vec(), score))
        .collect();
    store(args[1], &members, draft, reply)
}

/// `ZINTERCARD numkeys key [key ...] [LIMIT limit]`
pub(crate) fn zintercard(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let id = CommandId::ZInterCard;
    let members = AlgebraRequest::parse(id, &args[1..], draft)?.members(id, draft);
    reply.integer(members.len() as i64);
    Ok(())
}
