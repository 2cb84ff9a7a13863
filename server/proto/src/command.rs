//! The commands: what each is called, how many arguments it takes, what it may do and where its
//! keys stand.
//!
//! Every question about a command is answered from its [`CommandSpec`], so that sessions,
//! transactions, replicas and `COMMAND` never disagree.

mod category;
mod describe;
mod index;
mod keys;
mod named;
mod subcommand;
mod syntax;
mod table;

pub use category::Category;
pub use describe::{answer_command, refuse_arity, refuse_subcommand, refuse_unknown, write_help};
pub use index::lookup;
pub use keys::{Access, KeySpec, Place};
pub use named::Named;
pub use subcommand::{Chosen, Subcommand};
pub use table::CommandId;

use keys::OPEN;

/// One command, as the table has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommandSpec {
    /// Its id.
    pub id: CommandId,
    /// Its name in lower case.
    pub name: &'static str,
    /// Arguments with the name: exactly this many, or, if negative, at least this many.
    pub arity: i32,
    /// Its effects, and when it is allowed.
    pub flags: Flags,
    /// Its keys, empty for a command without.
    pub keys: &'static [KeySpec],
    /// Precomputed input of [`CommandSpec::only_key`].
    only_key: u8,
    /// Its family.
    pub group: Group,
    /// The version of Redis that brought it (of Tandem, for its own).
    pub since: &'static str,
    /// Time complexity in terms of its arguments and the data.
    pub complexity: &'static str,
    /// Its arguments, as `syntax.rs` reads them.
    pub syntax: &'static str,
    /// Description in one sentence.
    pub summary: &'static str,
}

/// Whether `arity` admits `argc` arguments.
#[inline]
fn takes(arity: i32, argc: usize) -> bool {
    if arity >= 0 {
        argc == arity as usize
    } else {
        argc >= arity.unsigned_abs() as usize
    }
}

impl CommandSpec {
    /// Whether the command takes `argc` arguments, its name included.
    #[inline]
    pub fn accepts(&self, argc: usize) -> bool {
        takes(self.arity, argc)
    }

    /// Whether it changes data.
    #[inline]
    pub fn is_write(&self) -> bool {
        self.flags.contains(Flags::WRITE)
    }

    /// Returns the index of its key if there is exactly one among `argc` arguments, whatever they are.
    #[inline]
    pub fn only_key(&self, argc: usize) -> Option<usize> {
        let index = usize::from(self.only_key & !OPEN);
        let is_one = if self.only_key & OPEN == 0 {
            index > 0 && argc > index
        } else {
            argc == index + 1
        };
        is_one.then_some(index)
    }

    /// Returns the keys among `args`, which begin with its name, each with its use. None are found where
    /// the arguments are not as the command takes them; it refuses those.
    #[inline]
    pub fn keys_with_access<'s, 'k>(
        &'s self,
        args: &'s [&'k [u8]],
    ) -> impl Iterator<Item = (&'k [u8], Access)> + Clone + use<'s, 'k> {
        let specs = self.keys.iter();
        specs.flat_map(move |spec| spec.indexes(args).map(move |at| (args[at], spec.access)))
    }

    /// Returns the keys among `args`, which begin with its name.
    #[inline]
    pub fn keys_in<'s, 'k>(
        &'s self,
        args: &'s [&'k [u8]],
    ) -> impl Iterator<Item = &'k [u8]> + Clone + use<'s, 'k> {
        self.keys_with_access(args).map(|(key, _)| key)
    }
}

impl CommandId {
    /// Gives the command's row.
    #[inline]
    pub fn spec(self) -> &'static CommandSpec {
        &table::TABLE[self as usize]
    }
}

/// Gives all commands, family by family.
pub fn all() -> &'static [CommandSpec] {
    &table::TABLE
}

/// A family of commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Group {
    /// Strings and counters.
    String,
    /// Bits of strings.
    Bitmap,
    /// Hashes.
    Hash,
    /// Lists.
    List,
    /// Sets.
    Set,
    /// Sorted sets.
    Zset,
    /// Geospatial indexes.
    Geo,
    /// HyperLogLogs.
    HyperLogLog,
    /// Streams.
    Stream,
    /// Keys, whatever they hold.
    Generic,
    /// MULTI and what belongs to it.
    Transactions,
    /// Lua scripts and functions.
    Scripting,
    /// Publish and subscribe.
    PubSub,
    /// The connection itself.
    Connection,
    /// The server and its databases.
    Server,
}

impl Group {
    /// Gives the name that `COMMAND DOCS` shows.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Bitmap => "bitmap",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::Zset => "sorted-set",
            Self::Geo => "geo",
            Self::HyperLogLog => "hyperloglog",
            Self::Stream => "stream",
            Self::Generic => "generic",
            Self::Transactions => "transactions",
            Self::Scripting => "scripting",
            Self::PubSub => "pubsub",
            Self::Connection => "connection",
            Self::Server => "server",
        }
    }

    /// Whether its commands work on one type of data.
    pub fn is_typed(self) -> bool {
        matches!(
            self,
            Self::String
                | Self::Bitmap
                | Self::Hash
                | Self::List
                | Self::Set
                | Self::Zset
                | Self::Geo
                | Self::HyperLogLog
                | Self::Stream
        )
    }
}

/// A set of flags with Redis' meanings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Flags(u16);

impl Flags {
    /// No flag.
    pub const NONE: Self = Self(0);
    /// Changes data; refused on a replica.
    pub const WRITE: Self = Self(1);
    /// Reads data and changes none.
    pub const READONLY: Self = Self(1 << 1);
    /// May need memory; refused when there is none to give.
    pub const DENYOOM: Self = Self(1 << 2);
    /// Changes the server rather than data.
    pub const ADMIN: Self = Self(1 << 3);
    /// Not from a script.
    pub const NOSCRIPT: Self = Self(1 << 4);
    /// Allowed before the data is there.
    pub const LOADING: Self = Self(1 << 5);
    /// Allowed on a replica that has lost its primary and may not serve stale data.
    pub const STALE: Self = Self(1 << 6);
    /// Takes constant or logarithmic time.
    pub const FAST: Self = Self(1 << 7);
    /// Allowed before the client has authenticated.
    pub const NO_AUTH: Self = Self(1 << 8);
    /// Not inside a transaction.
    pub const NO_MULTI: Self = Self(1 << 9);
    /// May wait for another client.
    pub const BLOCKING: Self = Self(1 << 10);
    /// Belongs to publish and subscribe.
    pub const PUBSUB: Self = Self(1 << 11);
    /// Has subcommands. `COMMAND` shows no such flag.
    pub const CONTAINER: Self = Self(1 << 12);
    /// Some of its keys are found only by looking at its arguments.
    pub const MOVABLE_KEYS: Self = Self(1 << 13);
    /// Is right without a key, though it can have some.
    pub const NO_MANDATORY_KEYS: Self = Self(1 << 14);

    /// Names in the order in which Redis lists them.
    const NAMES: [(Self, &'static str); 14] = [
        (Self::WRITE, "write"),
        (Self::READONLY, "readonly"),
        (Self::DENYOOM, "denyoom"),
        (Self::ADMIN, "admin"),
        (Self::PUBSUB, "pubsub"),
        (Self::NOSCRIPT, "noscript"),
        (Self::BLOCKING, "blocking"),
        (Self::LOADING, "loading"),
        (Self::STALE, "stale"),
        (Self::FAST, "fast"),
        (Self::NO_AUTH, "no_auth"),
        (Self::NO_MANDATORY_KEYS, "no_mandatory_keys"),
        (Self::MOVABLE_KEYS, "movablekeys"),
        (Self::NO_MULTI, "no_multi"),
    ];

    /// Gives the flags of both.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Adds `other` if `holds`.
    #[must_use]
    pub(crate) const fn with(self, other: Self, holds: bool) -> Self {
        if holds { self.union(other) } else { self }
    }

    /// Whether all of `other` are in it.
    #[inline]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Gives the flags' names, as `COMMAND` shows them.
    pub fn names(self) -> impl Iterator<Item = &'static str> + Clone {
        Self::NAMES
            .into_iter()
            .filter(move |(flag, _)| self.contains(*flag))
            .map(|(_, name)| name)
    }
}

#[cfg(test)]
mod tests;
