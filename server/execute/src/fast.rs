//! The fast path: simple commands on one key, computed directly from the object without a draft.
//!
//! All unusual cases, including every error, are left to [`execute`](crate::execute). It produces the same results for
//! the commands here, only more slowly.

use crate::env::Env;
use crate::single_key::SingleKey;
use crate::{keys, types};
use tandem_merge::{EffectWriter, Object, OriginIndex, Origins};
use tandem_proto::{CommandSpec, Group, Reply};

/// Tries to run a command on one key. Returns false, without any output, if the command needs a draft. `object` is the
/// object at the key, and `own` is the origin of this instance once it has written. The effects are written to `out`,
/// which must be empty.
#[expect(
    clippy::too_many_arguments,
    reason = "the fast path borrows each part separately"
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
    debug_assert!(out.is_empty(), "a fast command is a record of its own");
    if object.is_some_and(Object::has_field_expiry) {
        return false;
    }
    let target = SingleKey {
        object,
        own,
        origins,
        now: env.now,
        present: env.present(),
        concurrency: env.concurrency,
    };
    let done = match spec.group {
        Group::Generic => keys::fast::run(&target, spec.id, args, out, reply),
        _ => types::run_fast(&target, spec, args, env, out, reply),
    };
    done.is_some()
}
