//! When keys end: the EXPIRE family, the TTL family, PERSIST.

#![expect(
    clippy::unnecessary_wraps,
    reason = "commands have one shape, whether they can refuse or not"
)]

use crate::expiry::conditions::Conditions;
use crate::expiry::{Present, TimeForm, TimeLeft, has_come, ttl_reply};
use crate::refusal::Done;
use tandem_merge::Draft;
use tandem_merge::stamp::{deadline_of_ms, ms_of};
use tandem_proto::Reply;

/// `EXPIRE key seconds [NX | XX] [GT | LT]` and its relatives.
pub(crate) fn expire(
    args: &[&[u8]],
    form: TimeForm,
    command: &'static str,
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let key = args[1];
    let conditions = match Conditions::parse(&args[3..]) {
        Ok(conditions) => conditions?,
        Err(option) => {
            reply.error_display(format_args!(
                "ERR Unsupported option {}",
                String::from_utf8_lossy(option)
            ));
            return Ok(());
        }
    };
    let end_ms = form.moment_ms(args[2], present, command)?;
    let holds = draft.kind(key).is_some() && conditions.hold(end_of(draft, key), end_ms);
    if holds && has_come(end_ms, draft.now()) {
        draft.delete(key);
    } else if holds {
        draft.expire(key, deadline_of_ms(end_ms as u64));
    }
    reply.integer(holds.into());
    Ok(())
}

/// The moment at which a key ends.
fn end_of(draft: &Draft<'_>, key: &[u8]) -> Option<u64> {
    draft.deadline(key).map(ms_of)
}

/// `TTL key` and its relatives: -2 without the key, -1 without an end.
pub(crate) fn ttl(
    args: &[&[u8]],
    form: TimeLeft,
    draft: &Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let is_there = draft.kind(args[1]).is_some();
    reply.integer(ttl_reply(is_there, end_of(draft, args[1]), form, present));
    Ok(())
}

/// `PERSIST key`
pub(crate) fn persist(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    reply.integer(draft.persist(args[1]).into());
    Ok(())
}
