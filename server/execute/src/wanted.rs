//! Predicts from its words which elements of a collection a command uses, so that they can be read ahead. A wrong
//! prediction costs only time.

use crate::argument::integer;
use crate::zset::range;
use smallvec::SmallVec;
use tandem_merge::{Bounds, Draft, Kind, Wanted};
use tandem_proto::CommandId as Id;
use tandem_proto::number::parse_f64;

/// Number of removed elements beyond which a command may have to read for long.
const FEW_MAX: usize = 256;

/// The elements that a command uses.
pub type WantedElements<'a> = SmallVec<Wanted<'a>, 2>;

/// Returns the elements that a command uses in each of its keys.
pub fn wanted_elements<'a>(id: Id, args: &[&'a [u8]]) -> WantedElements<'a> {
    let after_key = args.get(2..).unwrap_or_default();
    let words = after_key.iter().copied();
    match id {
        Id::HGet | Id::HExists | Id::HStrLen | Id::HIncrBy | Id::HIncrByFloat | Id::HSetNx => {
            words.take(1).map(Wanted::Named).collect()
        }
        Id::HSet | Id::HMSet => words.step_by(2).map(Wanted::Named).collect(),
        Id::HMGet
        | Id::HDel
        | Id::SAdd
        | Id::SRem
        | Id::SIsMember
        | Id::SMIsMember
        | Id::ZScore
        | Id::ZMScore => words.map(Wanted::Named).collect(),
        Id::ZRem => words.map(Wanted::Ranked).collect(),
        Id::ZRank | Id::ZRevRank => words.take(1).map(Wanted::Ranked).collect(),
        Id::ZIncrBy => words.skip(1).map(Wanted::Ranked).collect(),
        Id::ZAdd => after_key
            .as_rchunks()
            .1
            .iter()
            .filter_map(added)
            .flatten()
            .collect(),
        Id::ZPopMin | Id::ZPopMax => popped(id, args).map(Wanted::Removed).into_iter().collect(),
        Id::ZRange
        | Id::ZRevRange
        | Id::ZRangeByScore
        | Id::ZRevRangeByScore
        | Id::ZCount
        | Id::ZRemRangeByRank
        | Id::ZRemRangeByScore
            if after_key.len() >= 2 =>
        {
            range::wanted(id, after_key)
        }
        Id::HGetAll
        | Id::HKeys
        | Id::HVals
        | Id::SMembers
        | Id::SInter
        | Id::SInterStore
        | Id::SUnion
        | Id::SUnionStore
        | Id::SDiff
        | Id::SDiffStore
        | Id::ZUnion
        | Id::ZUnionStore
        | Id::ZInter
        | Id::ZInterStore
        | Id::ZDiff
        | Id::ZDiffStore
        | Id::Sort
        | Id::Dump
        | Id::Copy
        | Id::Rename
        | Id::RenameNx => SmallVec::from([Wanted::All]),
        _ => SmallVec::new(),
    }
}

/// Returns the places of a member of `ZADD`, or `None` for a pair of options.
fn added<'a>([score, member]: &[&'a [u8]; 2]) -> Option<[Wanted<'a>; 2]> {
    let score = parse_f64(score)?;
    Some([Wanted::Ranked(member), Wanted::Scored(score, member)])
}

fn popped(id: Id, args: &[&[u8]]) -> Option<Bounds> {
    let count = args.get(2).map_or(Ok(1), |count| integer(count));
    let count = count.ok().filter(|count| *count > 0)?;
    Some(match id {
        Id::ZPopMin => Bounds::Ranks(0, count - 1),
        _ => Bounds::Ranks(-count, -1),
    })
}

/// Whether a command can remove more elements than it names.
#[inline]
pub fn may_remove_many(id: Id, args: &[&[u8]]) -> bool {
    match (id, args) {
        (Id::ZRemRangeByRank | Id::ZRemRangeByScore | Id::ZRemRangeByLex, _) => true,
        (Id::ZPopMin | Id::ZPopMax | Id::SPop, [_, _, count]) => {
            integer(count).is_ok_and(|count| count > FEW_MAX as i64)
        }
        _ => false,
    }
}

/// Whether a command that [may remove many](may_remove_many) elements has to read them from the disk.
pub fn removes_many_from_disk(id: Id, args: &[&[u8]], draft: &Draft<'_>) -> bool {
    let key = args[1];
    let kind = if id == Id::SPop {
        Kind::Set
    } else {
        Kind::Zset
    };
    if draft.kind(key) != Some(kind) || draft.element_count(key, kind) <= FEW_MAX {
        return false;
    }
    let is_pop = matches!(id, Id::ZPopMin | Id::ZPopMax | Id::SPop);
    (is_pop || range::removed_count(id, args, draft) > FEW_MAX)
        && draft.by_hash(key, kind).is_partly_on_disk()
}
