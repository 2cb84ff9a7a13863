//! The columns of the table that decide when and how a server runs a command. Unlike the flags, they are Tandem's own,
//! and `COMMAND` does not show them.

/// How a command runs inside a transaction or script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Operates on the keys that it names.
    Data,
    /// Removes all keys.
    Flush,
    /// Reads the keyspace, which requires locking the whole database.
    AllKeys,
    /// Queries the server. It runs before the locks are taken, because it would otherwise deadlock on them.
    ServerQuery,
    /// Reads or changes the state of the connection.
    Connection,
    /// Publishes or subscribes.
    PubSub,
    /// Runs or manages scripts.
    Script,
    /// Controls or ends a transaction, so it is never queued.
    Immediate,
    /// Runs only outside of transactions and scripts.
    Alone,
}

/// Whether the reply to a command can depend on the data. In quorum mode, such a reply needs a majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(
    clippy::enum_variant_names,
    reason = "the table names them without their type"
)]
pub(super) enum Exposure {
    /// It can.
    ShowsData,
    /// It cannot.
    ShowsNoData,
    /// It can for these subcommands only.
    ShowsDataIn(&'static [&'static str]),
    /// It can for all but these subcommands.
    ShowsDataExcept(&'static [&'static str]),
}

impl Exposure {
    /// Whether the reply to these arguments, which begin with the name of the command, can depend on the data.
    #[inline]
    pub(super) fn shows_data(&self, args: &[&[u8]]) -> bool {
        matches!(self, Self::ShowsData) || self.shows_data_in(args)
    }

    #[inline(never)]
    fn shows_data_in(&self, args: &[&[u8]]) -> bool {
        let subcommand = args.get(1).copied().unwrap_or_default();
        let is_chosen = |name: &&str| subcommand.eq_ignore_ascii_case(name.as_bytes());
        match self {
            Self::ShowsData => true,
            Self::ShowsNoData => false,
            Self::ShowsDataIn(names) => names.iter().any(is_chosen),
            Self::ShowsDataExcept(names) => !names.iter().any(is_chosen),
        }
    }
}

/// A set of exceptions to the way in which a server admits ordinary commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules(u32);

impl Rules {
    /// No exception.
    pub const NONE: Self = Self(0);

    /// Runs while a script is busy, because it stops the script or needs no data.
    pub const WHILE_BUSY: Self = Self(1);
    /// Runs for a client that has subscriptions in RESP2, which cannot distinguish replies from messages.
    pub const WHILE_SUBSCRIBED: Self = Self(1 << 1);
    /// Runs during `CLIENT PAUSE ALL`, as administrative commands do.
    pub const WHILE_PAUSED: Self = Self(1 << 2);
    /// Sent by client libraries on connecting or leaving, so it runs in a place that is reserved for administrators.
    pub const HANDSHAKE: Self = Self(1 << 3);
    /// Sent by health checks, so it counts as administrative in such a place.
    pub const PROBE: Self = Self(1 << 4);
    /// Sent by the operator, which must not wait for the majority of a primary that it may have to replace.
    pub const URGENT: Self = Self(1 << 5);

    /// Runs a script or function.
    pub const RUNS_SCRIPT: Self = Self(1 << 6);
    /// Sends a message. Pauses and read-only scripts treat that as a write.
    pub const PUBLISHES: Self = Self(1 << 7);
    /// Can write in Redis, and so waits during a pause of writes.
    pub const WRITES_IN_REDIS: Self = Self(1 << 8);
    /// May leave the selected database alone, and write to another one.
    pub const WRITES_ELSEWHERE: Self = Self(1 << 9);
    /// Writes to the stored users.
    pub const CHANGES_USERS: Self = Self(1 << 10);
    /// Writes to the stored libraries of functions.
    pub const CHANGES_FUNCTIONS: Self = Self(1 << 11);
    /// Can change the role. Sentinel sends these commands in transactions.
    pub const CHANGES_ROLE: Self = Self(1 << 12);
    /// Reads all keys of a slot, under locks of its own.
    pub const READS_SLOT: Self = Self(1 << 13);
    /// Only inspects its keys, so a cache does not count them as used.
    pub const INSPECTS: Self = Self(1 << 14);
    /// Names no key, but is redirected once a cluster has taken over the keys.
    pub const FOLLOWS_KEYS: Self = Self(1 << 15);

    /// A subcommand that scripts may not call, although they may call its command.
    pub const NOT_IN_SCRIPT: Self = Self(1 << 16);
    /// In quorum mode, refused in transactions and scripts, because it has to wait for a majority between two writes.
    pub const ALONE_IN_QUORUM: Self = Self(1 << 17);
    /// Refused by a shard, at least with some arguments.
    pub const LIMITED_IN_SHARD: Self = Self(1 << 18);

    /// Returns the union of both sets.
    #[must_use]
    pub(super) const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether it contains all rules of `other`.
    #[inline]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}
