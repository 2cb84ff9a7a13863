//! ZADD and ZINCRBY.

use super::{is_zset, score_of};
use crate::argument::{float, is};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use tandem_merge::{AddError, Draft, Kind, Number};
use tandem_proto::Reply;

/// Options before the scores.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "six independent options")]
pub(crate) struct ZaddOptions {
    /// NX: only new members.
    new: bool,
    /// XX: only existing members.
    existing: bool,
    /// GT: only to a higher score.
    higher: bool,
    /// LT: only to a lower score.
    lower: bool,
    /// CH: changed members count, too.
    counts_changed: bool,
    /// INCR: the score is added.
    adds: bool,
}

impl ZaddOptions {
    /// Parses the options in `names`, and returns the remaining arguments (`zaddGenericCommand` in Redis' `t_zset.c`).
    pub(crate) fn parse<'r, 'a>(
        mut rest: &'r [&'a [u8]],
        names: &[&str],
    ) -> (Self, &'r [&'a [u8]]) {
        let mut parsed = Self::default();
        while let [option, tail @ ..] = rest {
            let known = [
                ("nx", &mut parsed.new),
                ("xx", &mut parsed.existing),
                ("gt", &mut parsed.higher),
                ("lt", &mut parsed.lower),
                ("ch", &mut parsed.counts_changed),
                ("incr", &mut parsed.adds),
            ];
            let mut known = known.into_iter();
            let is_it = |name: &str| names.contains(&name) && is(option, name);
            let Some((_, flag)) = known.find(|(name, _)| is_it(name)) else {
                break;
            };
            *flag = true;
            rest = tail;
        }
        (parsed, rest)
    }

    /// Rejects options that conflict with each other or with the number of members.
    pub(crate) fn check(self, pairs: usize) -> Done {
        if self.new && self.existing {
            return Err(Refusal::Message(
                "XX and NX options at the same time are not compatible",
            ));
        }
        if self.new && (self.higher || self.lower) || self.higher && self.lower {
            return Err(Refusal::Message(
                "GT, LT, and/or NX options at the same time are not compatible",
            ));
        }
        if self.adds && pairs > 1 {
            return Err(Refusal::Message(
                "INCR option supports a single increment-element pair",
            ));
        }
        Ok(())
    }

    /// Whether the options allow this change of a score.
    fn allow(self, old: Option<f64>, new: f64) -> bool {
        match old {
            None => !self.existing,
            Some(old) => !self.new && (!self.higher || new > old) && (!self.lower || new < old),
        }
    }
}

/// `ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]`, and with `adds`
/// `ZINCRBY key increment member`, which Redis reads in the same way.
pub(crate) fn zadd(
    args: &[&[u8]],
    adds: bool,
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let names = ["nx", "xx", "gt", "lt", "ch", "incr"];
    let (mut options, rest) = ZaddOptions::parse(&args[2..], &names);
    options.adds |= adds;
    let (pairs @ [_, ..], []) = rest.as_chunks::<2>() else {
        return Err(Refusal::Syntax);
    };
    options.check(pairs.len())?;
    let mut members = Vec::with_capacity(pairs.len());
    for [score, member] in pairs {
        members.push((float(score)?, *member));
    }
    put(args[1], options, &members, draft, env, reply)
}

/// Writes the members that the options allow, and the reply.
pub(crate) fn put(
    key: &[u8],
    options: ZaddOptions,
    members: &[(f64, &[u8])],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    is_zset(draft, key)?;
    let (mut added, mut changed, mut sum) = (0, 0, None);
    for &(score, member) in members {
        let old = score_of(draft, key, member);
        let new = if options.adds {
            old.unwrap_or(0.0) + score
        } else {
            score
        };
        if new.is_nan() && !options.new {
            return Err(NOT_A_NUMBER);
        }
        if !options.allow(old, new) {
            continue;
        }
        sum = Some(new);
        if old == Some(new) && !env.concurrency.records_repeated_writes() {
            continue;
        }
        if options.adds {
            let delta = Number::Float(score);
            let result = draft.add(key, Kind::Zset, member, delta);
            sum = Some(result.map_err(refusal_of)?.as_float());
        } else {
            draft.put(key, Kind::Zset, member, &score.to_le_bytes());
        }
        added += i64::from(old.is_none());
        changed += i64::from(old.is_some() && old != Some(new));
    }
    match sum {
        _ if !options.adds => {
            let changed = if options.counts_changed { changed } else { 0 };
            reply.integer(added + changed);
        }
        Some(sum) => reply.double(sum),
        None => reply.null(),
    }
    Ok(())
}

const NOT_A_NUMBER: Refusal = Refusal::Message("resulting score is not a number (NaN)");

fn refusal_of(error: AddError) -> Refusal {
    match error {
        AddError::NanOrInfinity => NOT_A_NUMBER,
        other => Refusal::of_string(other),
    }
}
