//! The one list of the data types in this crate. Each function passes a question on to the module of the type.

use crate::env::Env;
use crate::refusal::Done;
use crate::single_key::SingleKey;
use crate::{bitmap, bloom, geo, hash, hyperloglog, json, list, set, stream, string, zset};
use tandem_merge::{Draft, EffectWriter, Kind};
use tandem_proto::{CommandId, CommandSpec, Group, Reply};

/// Runs a command. Returns `None` if it belongs to no type.
#[inline]
pub(crate) fn run(
    spec: &CommandSpec,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &mut Env<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    match spec.group {
        Group::String => string::commands::run(spec.id, args, draft, env, reply),
        Group::Bitmap => bitmap::commands::run(spec.id, args, draft, reply),
        Group::Hash => hash::commands::run(spec.id, args, draft, env, reply),
        Group::List => list::commands::run(spec.id, args, draft, env, reply),
        Group::Set => set::commands::run(spec.id, args, draft, env, reply),
        Group::Zset => zset::commands::run(spec.id, args, draft, env, reply),
        Group::Geo => geo::commands::run(spec.id, args, draft, env, reply),
        Group::HyperLogLog => hyperloglog::commands::run(spec.id, args, draft, reply),
        Group::Stream => stream::commands::run(spec.id, args, draft, env, reply),
        Group::Json => json::commands::run(spec.id, args, draft, env, reply),
        Group::Bloom => bloom::commands::run(spec.id, args, draft, env, reply),
        Group::Generic
        | Group::Server
        | Group::Transactions
        | Group::Scripting
        | Group::PubSub
        | Group::Connection => None,
    }
}

/// Runs a command without a draft, if its type can.
#[inline]
pub(crate) fn run_fast(
    target: &SingleKey<'_>,
    spec: &CommandSpec,
    args: &[&[u8]],
    env: &mut Env<'_>,
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) -> Option<()> {
    match spec.group {
        Group::String => string::fast::run(target, spec.id, args, out, reply),
        Group::Hash => hash::fast::run(target, spec.id, args, out, reply),
        Group::List => list::fast::run(target, spec.id, args, out, reply),
        Group::Set => set::fast::run(target, spec.id, args, env, out, reply),
        Group::Zset => zset::fast::run(target, spec.id, args, out, reply),
        _ if spec.id == CommandId::XAdd => stream::xadd_fast(target, args, env, out, reply),
        _ => None,
    }
}

/// Returns the type of the keys that a family of commands works on.
pub fn kind_of(group: Group) -> Option<Kind> {
    Some(match group {
        Group::String | Group::Bitmap | Group::HyperLogLog => Kind::String,
        Group::Hash => Kind::Hash,
        Group::List => Kind::List,
        Group::Set => Kind::Set,
        Group::Zset | Group::Geo => Kind::Zset,
        Group::Stream => Kind::Stream,
        Group::Json => Kind::Json,
        Group::Bloom => Kind::Bloom,
        Group::Generic
        | Group::Server
        | Group::Transactions
        | Group::Scripting
        | Group::PubSub
        | Group::Connection => return None,
    })
}

/// Returns the encoding that Redis would use, for `OBJECT ENCODING`.
pub(crate) fn encoding(draft: &Draft<'_>, key: &[u8], kind: Kind) -> &'static str {
    match kind {
        Kind::String => string::encoding(draft, key),
        Kind::Hash | Kind::FieldExpiry => hash::encoding(draft, key),
        Kind::Set => set::encoding(draft, key),
        Kind::Zset => zset::encoding(draft, key),
        Kind::List => list::encoding(draft, key),
        Kind::Stream => stream::ENCODING,
        Kind::Json | Kind::Bloom => "raw",
    }
}

/// A change of one element.
#[derive(Debug, Clone, Copy)]
pub enum Change {
    /// It was written.
    Put,
    /// It was removed.
    Remove,
    /// A number was added to it.
    Add,
}

/// Returns the keyspace event of the simplest command that makes a change to the element with this name.
pub fn event_of(kind: Kind, name: &[u8], change: Change) -> Option<&'static str> {
    let events: &[&str] = match kind {
        Kind::String => &["set", "del", "incrby"],
        Kind::Hash => &["hset", "hdel", "hincrby"],
        Kind::Set => &["sadd", "srem", "sadd"],
        Kind::Zset => &["zadd", "zrem", "zincr"],
        Kind::List => &["linsert", "lrem", "lset"],
        Kind::Stream if stream::is_entry(name) => &["xadd", "xdel"],
        Kind::Json => &["json.set", "json.set", "json.numincrby"],
        Kind::Bloom => &["bf.add"],
        Kind::Stream | Kind::FieldExpiry => &[],
    };
    events.get(change as usize).copied()
}
