//! HyperLogLogs: strings that count distinct elements with an error of 0.81 %. Their format is in
//! `tandem_merge::hyperloglog`.

pub(crate) mod commands;
mod debug;
mod estimate;
mod register;

use crate::refusal::{Done, Refusal};
use crate::string::string_at;
use estimate::estimate;
use register::register_and_rank;
use tandem_merge::hyperloglog::{HyperLogLog, REGISTERS, largest_registers};
use tandem_merge::{Draft, Patch};
use tandem_proto::Reply;

/// Estimates the number of distinct elements as PFCOUNT would, and stops reading soon after it reaches `limit`.
pub(crate) fn estimate_distinct<'e>(
    elements: impl Iterator<Item = &'e [u8]>,
    limit: usize,
) -> usize {
    /// Number of elements after which another estimate is worth its cost.
    const CHECK_INTERVAL: usize = 1024;
    let mut registers = vec![0_u8; REGISTERS];
    for (index, element) in elements.enumerate() {
        let is_check_due = index >= limit && index.is_multiple_of(CHECK_INTERVAL);
        if is_check_due && estimate(&registers) as usize >= limit {
            return limit;
        }
        let (register, rank) = register_and_rank(element);
        registers[register] = registers[register].max(rank);
    }
    limit.min(estimate(&registers) as usize)
}

/// Reads the HyperLogLog at a key. Fails for any other value.
fn read<'d>(draft: &'d Draft<'_>, key: &[u8]) -> Result<Option<HyperLogLog<'d>>, Refusal> {
    let value = string_at(draft, key)?;
    let log = value.map(|value| HyperLogLog::read(value).ok_or(Refusal::NotHyperLogLog));
    log.transpose()
}

fn write(draft: &mut Draft<'_>, key: &[u8], bytes: &[u8]) -> Done {
    draft.admit(key, bytes.len())?;
    draft.add_members(key, bytes);
    Ok(())
}

/// `PFADD key [element...]`
fn pfadd(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let stored = read(draft, args[1])?;
    let mut has_changed = stored.is_none();
    let mut log = stored.unwrap_or_default();
    let is_dense = !log.is_sparse();
    // An element that is already counted has to survive a concurrent removal, too.
    let records_all = draft.concurrency().records_repeated_writes();
    let mut registers = Vec::new();
    for element in &args[2..] {
        let (register, value) = register_and_rank(element);
        let is_raised = log.raise(register, value)?;
        has_changed |= is_raised;
        if is_raised || records_all {
            registers.push(Patch::register(register, value));
        }
    }
    if has_changed || !registers.is_empty() {
        if has_changed {
            log.forget_count();
        }
        let whole = if is_dense {
            None
        } else {
            Some(log.into_bytes())
        };
        let store = |draft: &mut Draft<'_>| -> Done {
            if let Some(bytes) = &whole {
                return write(draft, args[1], bytes);
            }
            draft.patch(args[1], Patch::Raise(&registers))?;
            Ok(())
        };
        if has_changed {
            store(draft)?;
        } else {
            draft.repeat(store).transpose()?;
        }
    }
    reply.integer(has_changed.into());
    Ok(())
}

/// `PFCOUNT key...`; for several keys, the cardinality of their union.
fn pfcount(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let logs = args[1..]
        .iter()
        .filter_map(|key| read(draft, key).transpose());
    let logs: Vec<_> = logs.collect::<Result<_, _>>()?;
    let cached = match &logs[..] {
        [] => Some(0),
        [one] if args.len() == 2 => one.cached_count(),
        _ => None,
    };
    let count = match cached {
        Some(count) => count,
        None => estimate(&largest_registers(&logs)?),
    };
    reply.integer(count as i64);
    Ok(())
}

/// `PFMERGE destkey [sourcekey...]`
fn pfmerge(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let bytes = {
        let logs = args[1..]
            .iter()
            .filter_map(|key| read(draft, key).transpose());
        let logs: Vec<_> = logs.collect::<Result<_, _>>()?;
        let largest = largest_registers(&logs)?;
        let mut target = read(draft, args[1])?.unwrap_or_default();
        if logs.iter().any(|log| !log.is_sparse()) {
            target.make_dense()?;
        }
        target.join(&largest)?;
        target.into_bytes()
    };
    write(draft, args[1], &bytes)?;
    reply.ok();
    Ok(())
}
