//! The flags of a command: its effects, and when it is allowed.

/// A set of command flags, with the same meanings as in Redis.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Flags(u16);

impl Flags {
    /// No flag.
    pub const NONE: Self = Self(0);
    /// Changes data; refused on a replica.
    pub const WRITE: Self = Self(1);
    /// Reads data and changes none.
    pub const READONLY: Self = Self(1 << 1);
    /// May allocate memory; refused when none is available.
    pub const DENYOOM: Self = Self(1 << 2);
    /// Changes the server rather than data.
    pub const ADMIN: Self = Self(1 << 3);
    /// Not allowed in scripts.
    pub const NOSCRIPT: Self = Self(1 << 4);
    /// Allowed while the data is loading.
    pub const LOADING: Self = Self(1 << 5);
    /// Allowed on a replica that has lost its primary and may not serve stale data.
    pub const STALE: Self = Self(1 << 6);
    /// Takes constant or logarithmic time.
    pub const FAST: Self = Self(1 << 7);
    /// Allowed before the client has authenticated.
    pub const NO_AUTH: Self = Self(1 << 8);
    /// Not allowed in transactions.
    pub const NO_MULTI: Self = Self(1 << 9);
    /// May wait for another client.
    pub const BLOCKING: Self = Self(1 << 10);
    /// Belongs to publish and subscribe.
    pub const PUBSUB: Self = Self(1 << 11);
    /// Has subcommands. `COMMAND` shows no such flag.
    pub const CONTAINER: Self = Self(1 << 12);
    /// The positions of some keys depend on the arguments.
    pub const MOVABLE_KEYS: Self = Self(1 << 13);
    /// Keys are optional.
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

    /// Returns the union of both sets.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Adds `other` if `condition` is true.
    #[must_use]
    pub(crate) const fn with(self, other: Self, condition: bool) -> Self {
        if condition { self.union(other) } else { self }
    }

    /// Whether it contains all flags of `other`.
    #[inline]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Returns the flags' names, as `COMMAND` shows them.
    pub fn names(self) -> impl Iterator<Item = &'static str> + Clone {
        Self::NAMES
            .into_iter()
            .filter(move |(flag, _)| self.contains(*flag))
            .map(|(_, name)| name)
    }
}
