//! The commands and options that a shard refuses. The errors are those of Redis Cluster where it has one.

use super::databases::OUT_OF_RANGE;
use crate::commands::step::Request;
use crate::state::server::Server;
use tandem_execute::CopyRequest;
use tandem_proto::command::{CommandId, Rules};
use tandem_proto::number::parse_i64;
use tandem_proto::shards::{slot_of, tag_of};
use tandem_proto::{Code, Refusal};

pub(crate) const NO_MAP: Refusal = Refusal::fixed(
    Code::ClusterDown,
    "this shard has no map yet; only the operator of a ShardedCluster sets one",
);
const NO_FEED: Refusal = Refusal::fixed(
    Code::Err,
    "a shard has no feed for followers, because its partitions move; use `tandem backup`, or SCAN and DUMP",
);

/// Refuses a command that no shard runs.
#[inline]
pub(super) fn check_command(request: Request<'_>) -> Result<(), Refusal> {
    if request.spec().rules.contains(Rules::LIMITED_IN_SHARD)
        && let Some(refusal) = restriction(request)
    {
        return Err(refusal);
    }
    Ok(())
}

/// Returns the error for a limited command, unless its arguments keep it within one slot of database 0.
#[cold]
fn restriction(request: Request<'_>) -> Option<Refusal> {
    let spec = request.spec();
    let args = request.args;
    match spec.id {
        CommandId::Select if parse_i64(args[1]).is_none_or(|number| number == 0) => None,
        CommandId::Copy => {
            let target = CopyRequest::parse(spec.id, args)?.database?;
            (target != 0).then_some(OUT_OF_RANGE)
        }
        CommandId::Sort | CommandId::SortRo => foreign_pattern(args),
        CommandId::Sync | CommandId::PSync => Some(NO_FEED),
        _ => {
            let name = spec.name.to_ascii_uppercase();
            Some(Refusal::err(format_args!(
                "{name} is not allowed in cluster mode"
            )))
        }
    }
}

/// Returns the error for a pattern of `SORT` that can name keys of other slots.
fn foreign_pattern(args: &[&[u8]]) -> Option<Refusal> {
    let is_local = |pattern: &[u8]| {
        let fixed = pattern.split(|byte| *byte == b'*').next().unwrap_or(&[]);
        tag_of(fixed).is_some() && slot_of(fixed) == slot_of(args[1])
    };
    let mut words = args[2..].iter();
    while let Some(option) = words.next() {
        match option.to_ascii_lowercase().as_slice() {
            b"by" => {
                let pattern = words.next()?;
                if pattern.contains(&b'*') && !is_local(pattern) {
                    return Some(Refusal::fixed(
                        Code::Err,
                        "BY option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
                    ));
                }
            }
            b"get" => {
                let pattern = words.next()?;
                if *pattern != b"#" && !is_local(pattern) {
                    return Some(Refusal::fixed(
                        Code::Err,
                        "GET option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
                    ));
                }
            }
            b"store" => drop(words.next()),
            _ => {}
        }
    }
    None
}

/// Refuses a flush while a partition moves to or from this shard. A client flushes one shard after the other, and the
/// partition could pass from one that it has not flushed yet to one that it has.
pub(crate) fn check_flush(server: &Server) -> Result<(), Refusal> {
    let shards = &server.instance.shards;
    if !shards.is_enabled() {
        return Ok(());
    }
    let layout = shards.layout().ok_or(NO_MAP)?;
    let own = layout.assignment.shard;
    let mut entries = layout.entries();
    let is_moving = entries.any(|(number, entry)| {
        let is_behind = layout.owner(number) != entry.shard;
        entry.involves(own) && (entry.to.is_some() || is_behind)
    });
    if is_moving {
        return Err(Refusal::fixed(
            Code::TryAgain,
            "a partition is moving to or from this shard, and a flush could miss it; flush all shards again after the move",
        ));
    }
    Ok(())
}
