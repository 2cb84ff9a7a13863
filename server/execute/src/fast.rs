//! The hot path: commands on one key, without options that ask questions, straight from the object
//! to effects and reply.
//!
//! Whatever is unusual (another type, a number that is none, an error) is left to
//! [`execute`](crate::execute), which says the same of everything here, only slower.

use crate::env::Env;
use crate::single_key::One;
use crate::{hash, keys, list, set, stream, string, zset};
use tandem_merge::{EffectWriter, Object, OriginIndex, Origins};
use tandem_proto::{CommandId, CommandSpec, Group, Reply};

/// Runs a command on one key if it is one of the simple ones, and says whether it did. If not,
/// nothing was written anywhere. `object` is what the command's key holds, `own` the writer's
/// origin once it has written; what it would write goes to `out`, empty for a command that changes
/// nothing.
#[expect(
    clippy::too_many_arguments,
    reason = "the hot path borrows everything one by one"
)]
#[inline]
pub fn fast(
    spec: &CommandSpec,
    args: &[&[u8]],
    object: Option<&Object>,
    own: Option<OriginIndex>,
    origins: &Origins,
    env: &mut Env<'_>,
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) -> bool {
    if object.is_some_and(Object::has_field_expiry) {
        return false;
    }
    let one = One {
        object,
        own,
        origins,
        now: env.now,
        present: env.present(),
        is_shared: env.is_shared(),
    };
    let done = match spec.group {
        Group::String => string::fast::run(&one, spec.id, args, out, reply),
        Group::Hash => hash::fast::run(&one, spec.id, args, out, reply),
        Group::List => list::fast::run(&one, spec.id, args, out, reply),
        Group::Set => set::fast::run(&one, spec.id, args, env, out, reply),
        Group::Zset => zset::fast::run(&one, spec.id, args, out, reply),
        Group::Stream if spec.id == CommandId::XAdd => {
            stream::xadd_fast(&one, args, env, out, reply)
        }
        Group::Generic => keys::fast::run(&one, spec.id, args, out, reply),
        Group::Bitmap
        | Group::Geo
        | Group::HyperLogLog
        | Group::Stream
        | Group::Transactions
        | Group::PubSub
        | Group::Connection
        | Group::Server
        | Group::Scripting => None,
    };
    done.is_some()
}

#[cfg(test)]
mod tests;
