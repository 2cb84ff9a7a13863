//! Commands on any key that need no draft.

use crate::expiry::{TimeForm, TimeLeft, has_come, ttl_reply};
use crate::single_key::One;
use tandem_merge::stamp::{deadline_of_ms, ms_of};
use tandem_merge::{EffectWriter, direct};
use tandem_proto::{CommandId, Reply};

/// Runs a command; `None` if it needs a draft, and nothing was written then.
#[inline]
pub(crate) fn run(
    one: &One<'_>,
    id: CommandId,
    args: &[&[u8]],
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) -> Option<()> {
    match (id, args) {
        (CommandId::Exists, [_, _]) => reply.integer((!one.is_free()).into()),
        (CommandId::Ttl, [_, _]) => answer_time(one, TimeLeft::Seconds, reply),
        (CommandId::PTtl, [_, _]) => answer_time(one, TimeLeft::Milliseconds, reply),
        (CommandId::Del | CommandId::Unlink, [_, key]) => {
            let is_gone = direct::delete(one.object, key, one.now, one.origins, out);
            reply.integer(is_gone.into());
        }
        (CommandId::Expire, [_, key, time]) => {
            reply.integer(expire(one, key, TimeForm::Seconds, time, out)?.into());
        }
        (CommandId::PExpire, [_, key, time]) => {
            reply.integer(expire(one, key, TimeForm::Milliseconds, time, out)?.into());
        }
        _ => return None,
    }
    Some(())
}

fn answer_time(one: &One<'_>, form: TimeLeft, reply: &mut Reply<'_>) {
    let end = one
        .object
        .and_then(|object| object.visible_deadline(one.now));
    reply.integer(ttl_reply(!one.is_free(), end.map(ms_of), form, one.present));
}

fn expire(
    one: &One<'_>,
    key: &[u8],
    form: TimeForm,
    time: &[u8],
    out: &mut EffectWriter,
) -> Option<bool> {
    let end_ms = form.moment_ms(time, one.present, "").ok()?;
    if has_come(end_ms, one.now) {
        return None;
    }
    let deadline = deadline_of_ms(end_ms as u64);
    Some(direct::expire(
        one.object,
        key,
        deadline,
        one.now,
        one.origins,
        out,
    ))
}
