//! Commands on keys of any type. Expiry is in `keys/expire.rs`; the other files are named after their commands.

#![expect(
    clippy::unnecessary_wraps,
    reason = "all command functions have the same return type"
)]

pub(crate) mod commands;
pub(crate) mod copy;
mod expire;
pub(crate) mod fast;
pub(crate) mod object;
pub(crate) mod sort;

use crate::env::Env;
use crate::refusal::{Done, Refusal};
use tandem_merge::Draft;
use tandem_proto::Reply;

/// `DEL key [key ...]`, `UNLINK key [key ...]`
pub(crate) fn del(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let gone = args[1..].iter().filter(|key| draft.delete(key)).count();
    reply.integer(gone as i64);
    Ok(())
}

/// `EXISTS key [key ...]`, `TOUCH key [key ...]`: a key named twice counts twice.
pub(crate) fn exists(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let existing = args[1..]
        .iter()
        .filter(|key| draft.kind(key).is_some())
        .count();
    reply.integer(existing as i64);
    Ok(())
}

/// `TYPE key`
pub(crate) fn type_of(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    reply.simple(draft.kind(args[1]).map_or("none", tandem_merge::Kind::name));
    Ok(())
}

/// Fails if a copy of the source's content would not fit in the record.
fn admit_copy(source: &[u8], target: &[u8], draft: &Draft<'_>) -> Done {
    if source != target {
        draft.admit(target, draft.shown_bytes(source))?;
    }
    Ok(())
}

/// Renames an existing key, in constant time if possible.
fn move_key(source: &[u8], target: &[u8], draft: &mut Draft<'_>, env: &Env<'_>) -> Done {
    if !env.concurrency.allows_references() || !draft.refer(source, target, true) {
        admit_copy(source, target, draft)?;
        draft.rename(source, target);
    }
    Ok(())
}

/// `RENAME key newkey`
pub(crate) fn rename(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    if draft.kind(args[1]).is_none() {
        return Err(Refusal::NoSuchKey);
    }
    move_key(args[1], args[2], draft, env)?;
    reply.ok();
    Ok(())
}

/// `RENAMENX key newkey`
pub(crate) fn renamenx(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    if draft.kind(args[1]).is_none() {
        return Err(Refusal::NoSuchKey);
    }
    let is_free = draft.kind(args[2]).is_none();
    if is_free {
        move_key(args[1], args[2], draft, env)?;
    }
    reply.integer(is_free.into());
    Ok(())
}
