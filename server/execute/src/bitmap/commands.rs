//! Dispatch table of the commands on bits.

use super::{combine, field, range};
use crate::refusal::Done;
use tandem_merge::Draft;
use tandem_proto::{CommandId, Reply};

/// Runs a command on bits. Returns `None` for any other command.
pub(crate) fn run(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    Some(match id {
        CommandId::SetBit => super::setbit(args, draft, reply),
        CommandId::GetBit => super::getbit(args, draft, reply),
        CommandId::BitCount => range::bitcount(args, draft, reply),
        CommandId::BitPos => range::bitpos(args, draft, reply),
        CommandId::BitOp => combine::bitop(args, draft, reply),
        CommandId::BitField => field::bitfield(args, draft, reply),
        CommandId::BitFieldRo => field::bitfield_ro(args, draft, reply),
        _ => return None,
    })
}
