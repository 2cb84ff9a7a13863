//! Lookup of commands before they run: the row in the command table and the hash of the key. The
//! memory of several keys can then be prefetched together.

use tandem_config::CommandNames;
use tandem_merge::{Side, Sought};
use tandem_proto::command::{CommandId, CommandSpec, Group};
use tandem_proto::resp::ArgsView;
use tandem_proto::shards::slot_of;
use tandem_store::hash::hash_key;

/// Result of a lookup.
#[derive(Debug, Clone, Copy, Default)]
pub struct Lookup {
    /// Row in the command table; `None` if the command does not exist.
    pub spec: Option<&'static CommandSpec>,
    /// Hash of the key, if there is exactly one. For a script, the hash of its first key or argument.
    pub hash: Option<u64>,
    /// Slot of the same word, in a shard.
    pub slot: Option<u16>,
}

impl Lookup {
    /// Looks up a command, which has at least a name.
    #[inline]
    pub fn new(args: ArgsView<'_>, names: &CommandNames, is_sharded: bool) -> Self {
        let spec = names.lookup(args.get(0));
        let only = spec.and_then(|spec| {
            let of_script = || (spec.group == Group::Scripting && args.len() > 3).then_some(3);
            spec.only_key(args.len()).or_else(of_script)
        });
        let hash = only.map(|at| hash_key(args.get(at)));
        let slot = match only {
            Some(at) if is_sharded => Some(slot_of(args.get(at))),
            _ => None,
        };
        Self { spec, hash, slot }
    }

    /// Returns the element that a command on one element of a collection looks up.
    #[inline]
    pub fn element<'a>(&self, args: ArgsView<'a>) -> Option<Sought<'a>> {
        use CommandId::{
            HDel, HExists, HGet, HIncrBy, HSet, SAdd, SIsMember, SRem, ZAdd, ZIncrBy, ZPopMax,
            ZPopMin, ZRem, ZScore,
        };
        let at = match self.spec?.id {
            HDel | HExists | HGet | HIncrBy | HSet | SAdd | SIsMember | SRem | ZRem | ZScore => 2,
            ZAdd | ZIncrBy => 3,
            ZPopMin => return Some(Sought::Popped(Side::Left)),
            ZPopMax => return Some(Sought::Popped(Side::Right)),
            _ => return None,
        };
        (at < args.len()).then(|| Sought::Named(args.get(at)))
    }
}
