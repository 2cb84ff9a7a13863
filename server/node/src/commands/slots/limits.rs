//! The commands and options that a shard refuses. The errors are those of Redis Cluster where it has one.

use super::NO_MAP;
use crate::state::server::Server;
use tandem_execute::CopyRequest;
use tandem_proto::command::{CommandId, CommandSpec};
use tandem_proto::number::parse_i64;
use tandem_proto::shards::{slot_of, tag_of};

/// Returns the error for a command that no shard runs.
#[inline]
pub(crate) fn restriction(spec: &CommandSpec, args: &[&[u8]]) -> Option<&'static str> {
    match spec.id {
        CommandId::Select => parse_i64(args[1])
            .filter(|number| *number != 0)
            .map(|_| "ERR SELECT is not allowed in cluster mode"),
        CommandId::Move => Some("ERR MOVE is not allowed in cluster mode"),
        CommandId::SwapDb => Some("ERR SWAPDB is not allowed in cluster mode"),
        CommandId::Copy => CopyRequest::parse(spec.id, args)?
            .database
            .filter(|number| *number != 0)
            .map(|_| "ERR DB index is out of range"),
        CommandId::Sort | CommandId::SortRo => foreign_pattern(args),
        CommandId::Sync | CommandId::PSync => Some(
            "ERR a shard has no feed for followers, because its partitions move; use `tandem backup`, or SCAN and DUMP",
        ),
        _ => None,
    }
}

/// Returns the error for a pattern of `SORT` that can name keys of other slots.
fn foreign_pattern(args: &[&[u8]]) -> Option<&'static str> {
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
                    return Some(
                        "ERR BY option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
                    );
                }
            }
            b"get" => {
                let pattern = words.next()?;
                if *pattern != b"#" && !is_local(pattern) {
                    return Some(
                        "ERR GET option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
                    );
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
pub(crate) fn check_flush(server: &Server) -> Result<(), &'static str> {
    let shards = &server.instance.shards;
    if !shards.is_enabled() {
        return Ok(());
    }
    let layout = shards.layout().ok_or(NO_MAP)?;
    let own = layout.assignment.shard;
    let mut entries = layout.assignment.map.numbered();
    let is_moving = entries.any(|(number, entry)| {
        let is_behind = layout.owner(number) != entry.shard;
        entry.involves(own) && (entry.to.is_some() || is_behind)
    });
    if is_moving {
        return Err(
            "TRYAGAIN a partition is moving to or from this shard, and a flush could miss it; flush all shards again after the move",
        );
    }
    Ok(())
}
