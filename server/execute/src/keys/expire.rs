//! Expiry of keys: the EXPIRE family, the TTL family and PERSIST.

#![expect(
    clippy::unnecessary_wraps,
    reason = "all command functions have the same return type"
)]

use crate::expiry::conditions::Conditions;
use crate::expiry::{Present, TimeForm, TimeLeft, expire_at, ttl_reply};
use crate::refusal::Done;
use tandem_merge::stamp::ms_of;
use tandem_merge::{Draft, NEVER};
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
    let holds = draft.kind(key).is_some() && conditions.hold(expiry_of(draft, key), end_ms);
    if holds {
        expire_at(key, end_ms, draft);
    }
    reply.integer(holds.into());
    Ok(())
}

/// Returns the expiry of a key in milliseconds.
fn expiry_of(draft: &Draft<'_>, key: &[u8]) -> Option<u64> {
    draft.deadline(key).map(ms_of)
}

/// `TTL key` and its relatives: -2 if the key does not exist, and -1 if it has no expiry.
pub(crate) fn ttl(
    args: &[&[u8]],
    form: TimeLeft,
    draft: &Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let exists = draft.kind(args[1]).is_some();
    reply.integer(ttl_reply(exists, expiry_of(draft, args[1]), form, present));
    Ok(())
}

/// `PERSIST key`
pub(crate) fn persist(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let had_expiry = draft.persist(args[1]);
    if !had_expiry {
        draft.repeat(|draft| draft.expire(args[1], NEVER));
    }
    reply.integer(had_expiry.into());
    Ok(())
}
