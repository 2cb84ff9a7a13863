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

bitflags::bitflags! {
    /// A set of exceptions to the way in which a server admits ordinary commands.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Rules: u32 {
        /// No exception.
        const NONE = 0;

        /// Runs while a script is busy, because it stops the script or needs no data.
        const WHILE_BUSY = 1;
        /// Runs for a client that has subscriptions in RESP2, which cannot distinguish replies from messages.
        const WHILE_SUBSCRIBED = 1 << 1;
        /// Runs during `CLIENT PAUSE ALL`, as administrative commands do.
        const WHILE_PAUSED = 1 << 2;
        /// Sent by client libraries on connecting or leaving, so it runs in a place that is reserved for administrators.
        const HANDSHAKE = 1 << 3;
        /// Sent by health checks, so it counts as administrative in such a place.
        const PROBE = 1 << 4;
        /// Sent by the operator, which must not wait for the majority of a primary that it may have to replace.
        const URGENT = 1 << 5;

        /// Runs a script or function.
        const RUNS_SCRIPT = 1 << 6;
        /// Sends a message. Pauses and read-only scripts treat that as a write.
        const PUBLISHES = 1 << 7;
        /// Can write in Redis, and so waits during a pause of writes.
        const WRITES_IN_REDIS = 1 << 8;
        /// May leave the selected database alone, and write to another one.
        const WRITES_ELSEWHERE = 1 << 9;
        /// Writes to the stored users.
        const CHANGES_USERS = 1 << 10;
        /// Writes to the stored libraries of functions.
        const CHANGES_FUNCTIONS = 1 << 11;
        /// Can change the role. Sentinel sends these commands in transactions.
        const CHANGES_ROLE = 1 << 12;
        /// Reads all keys of a slot, under locks of its own.
        const READS_SLOT = 1 << 13;
        /// Only inspects its keys, so a cache does not count them as used.
        const INSPECTS = 1 << 14;
        /// Names no key, but is redirected once a cluster has taken over the keys.
        const FOLLOWS_KEYS = 1 << 15;

        /// A subcommand that scripts may not call, although they may call its command.
        const NOT_IN_SCRIPT = 1 << 16;
        /// Refused by a shard, at least with some arguments.
        const LIMITED_IN_SHARD = 1 << 17;
    }
}
