//! Commands on any key that need no draft.

use crate::expiry::{TimeForm, TimeLeft, is_due, ttl_reply};
use crate::single_key::SingleKey;
use tandem_merge::stamp::{deadline_of_ms, ms_of};
use tandem_merge::{EffectWriter, direct};
use tandem_proto::{CommandId, Reply};

/// Runs a command on the fast path. Returns `None`, without any output, if it needs a draft.
#[inline]
pub(crate) fn run(
    target: &SingleKey<'_>,
    id: CommandId,
    args: &[&[u8]],
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) -> Option<()> {
    match (id, args) {
        (CommandId::Exists, [_, _]) => reply.integer((!target.is_free()).into()),
        (CommandId::Ttl, [_, _]) => answer_time(target, TimeLeft::Seconds, reply),
        (CommandId::PTtl, [_, _]) => answer_time(target, TimeLeft::Milliseconds, reply),
        (CommandId::Del | CommandId::Unlink, [_, key]) => {
            let is_gone = direct::delete(target.author(), key, out);
            reply.integer(is_gone.into());
        }
        (CommandId::Expire, [_, key, time]) => {
            reply.integer(expire(target, key, TimeForm::Seconds, time, out)?.into());
        }
        (CommandId::PExpire, [_, key, time]) => {
            reply.integer(expire(target, key, TimeForm::Milliseconds, time, out)?.into());
        }
        _ => return None,
    }
    Some(())
}

fn answer_time(target: &SingleKey<'_>, form: TimeLeft, reply: &mut Reply<'_>) {
    let end = target
        .object
        .and_then(|object| object.visible_deadline(target.now));
    reply.integer(ttl_reply(
        !target.is_free(),
        end.map(ms_of),
        form,
        target.present,
    ));
}

fn expire(
    target: &SingleKey<'_>,
    key: &[u8],
    form: TimeForm,
    time: &[u8],
    out: &mut EffectWriter,
) -> Option<bool> {
    let end_ms = form.moment_ms(time, target.present, "").ok()?;
    if is_due(end_ms, target.now) {
        return None;
    }
    let deadline = deadline_of_ms(end_ms as u64);
    Some(direct::expire(target.author(), key, deadline, out))
}
