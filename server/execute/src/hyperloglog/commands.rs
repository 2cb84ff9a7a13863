//! Dispatch table of the commands on HyperLogLogs.

use crate::refusal::Done;
use tandem_merge::Draft;
use tandem_proto::{CommandId, Reply};

/// Runs a command on HyperLogLogs. Returns `None` for any other command.
pub(crate) fn run(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    Some(match id {
        CommandId::PfAdd => super::pfadd(args, draft, reply),
        CommandId::PfCount => super::pfcount(args, draft, reply),
        CommandId::PfMerge => super::pfmerge(args, draft, reply),
        CommandId::PfDebug => super::debug::run(args, draft, reply),
        _ => return None,
    })
}
