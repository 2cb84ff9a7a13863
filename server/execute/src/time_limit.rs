//! Timeouts of blocking commands. In this crate such commands reply at once, with null if there is no data. The server
//! implements blocking.

use crate::refusal::Refusal;
use crate::stream;
use std::time::Duration;
use tandem_merge::Draft;
use tandem_merge::stamp::ms_of;
use tandem_proto::{CommandId, CommandSpec, number};

/// Parses a timeout in seconds. `None` means no timeout.
pub(crate) fn parse(text: &[u8]) -> Result<Option<Duration>, Refusal> {
    let refusal = Refusal::Message("timeout is not a float or out of range");
    let ms = (number::parse_f64(text).ok_or(refusal)? * 1000.0).ceil();
    if ms < 0.0 {
        return Err(Refusal::Message("timeout is negative"));
    }
    if ms >= i64::MAX as f64 {
        return Err(Refusal::Message("timeout is out of range"));
    }
    Ok((ms > 0.0).then(|| Duration::from_millis(ms as u64)))
}

/// Returns the timeout of a blocking command, or `None` to wait forever.
pub fn time_limit(spec: &CommandSpec, args: &[&[u8]]) -> Option<Duration> {
    let text = match spec.id {
        CommandId::XRead | CommandId::XReadGroup => return stream::time_limit(args),
        CommandId::BZMPop | CommandId::BLMPop => args.get(1),
        CommandId::BLMoveM => args.get(5),
        _ => args.last(),
    };
    parse(text?).ok()?
}

/// Returns the arguments of a blocking command with another timeout.
pub fn with_time_limit(
    spec: &CommandSpec,
    args: &[Vec<u8>],
    limit: Option<Duration>,
) -> Vec<Vec<u8>> {
    let at = match spec.id {
        CommandId::XRead | CommandId::XReadGroup => return stream::with_time_limit(args, limit),
        CommandId::BZMPop | CommandId::BLMPop => 1,
        CommandId::BLMoveM => 5,
        _ => args.len() - 1,
    };
    let (mut args, ms) = (args.to_vec(), limit.map_or(0, |it| it.as_millis() + 1));
    args[at] = format!("{}.{:03}", ms / 1000, ms % 1000).into_bytes();
    args
}

/// Whether a blocking command waits if there is no data. XREAD and XREADGROUP do so only with BLOCK.
pub fn may_wait(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    !matches!(spec.id, CommandId::XRead | CommandId::XReadGroup) || stream::blocks(args)
}

/// Returns the time after which a blocked command has an answer without any write. XREADGROUP has one if it can claim
/// an entry, or if a stream has expired.
pub fn time_to_retry(
    spec: &CommandSpec,
    args: &[&[u8]],
    draft: &Draft<'_>,
    wall_ms: u64,
) -> Option<Duration> {
    if spec.id != CommandId::XReadGroup {
        return None;
    }
    let deadlines = spec.keys_in(args).filter_map(|key| draft.deadline(key));
    // A key is still shown in the millisecond of its deadline.
    let expiries = deadlines.map(|it| ms_of(it).saturating_sub(ms_of(draft.now())) + 1);
    let claim = stream::time_to_claim(args, draft, wall_ms);
    expiries.map(Duration::from_millis).chain(claim).min()
}

/// Returns the arguments with which a blocked command is retried. Each `$` of XREAD is replaced by the current last id.
pub fn waiting_args(spec: &CommandSpec, args: &[&[u8]], draft: &Draft<'_>) -> Vec<Vec<u8>> {
    if spec.id == CommandId::XRead {
        return stream::with_last_ids(args, draft);
    }
    args.iter().map(|arg| arg.to_vec()).collect()
}
