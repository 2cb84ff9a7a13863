//! The flags of a command: its effects, and when it is allowed.

bitflags::bitflags! {
    /// A set of command flags, with the same meanings as in Redis.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    pub struct Flags: u16 {
        /// No flag.
        const NONE = 0;
        /// Changes data; refused on a replica.
        const WRITE = 1;
        /// Reads data and changes none.
        const READONLY = 1 << 1;
        /// May allocate memory; refused when none is available.
        const DENYOOM = 1 << 2;
        /// Changes the server rather than data.
        const ADMIN = 1 << 3;
        /// Not allowed in scripts.
        const NOSCRIPT = 1 << 4;
        /// Allowed while the data is loading.
        const LOADING = 1 << 5;
        /// Allowed on a replica that has lost its primary and may not serve stale data.
        const STALE = 1 << 6;
        /// Takes constant or logarithmic time.
        const FAST = 1 << 7;
        /// Allowed before the client has authenticated.
        const NO_AUTH = 1 << 8;
        /// Not allowed in transactions.
        const NO_MULTI = 1 << 9;
        /// May wait for another client.
        const BLOCKING = 1 << 10;
        /// Belongs to publish and subscribe.
        const PUBSUB = 1 << 11;
        /// Has subcommands. `COMMAND` shows no such flag.
        const CONTAINER = 1 << 12;
        /// The positions of some keys depend on the arguments.
        const MOVABLE_KEYS = 1 << 13;
        /// Keys are optional.
        const NO_MANDATORY_KEYS = 1 << 14;
    }
}

impl Flags {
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

    /// Adds `other` if `condition` is true.
    #[must_use]
    pub(crate) const fn with(self, other: Self, condition: bool) -> Self {
        if condition { self.union(other) } else { self }
    }

    /// Returns the flags' names, as `COMMAND` shows them.
    pub fn names(self) -> impl Iterator<Item = &'static str> + Clone {
        Self::NAMES
            .into_iter()
            .filter(move |(flag, _)| self.contains(*flag))
            .map(|(_, name)| name)
    }
}
