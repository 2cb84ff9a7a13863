//! Flags that a script declares in its first line, or a function at registration.

/// A set of flags with Redis' meanings (`scripts_flags_def` in `script.c`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ScriptFlags(u8);

impl ScriptFlags {
    /// The script runs no write commands.
    pub const NO_WRITES: Self = Self(1);
    /// The script may run when the memory limit is exceeded.
    pub const ALLOW_OOM: Self = Self(1 << 1);
    /// The script may run on a replica with stale data.
    pub const ALLOW_STALE: Self = Self(1 << 2);
    /// The script does not run in cluster mode.
    pub const NO_CLUSTER: Self = Self(1 << 3);
    /// The keys of the script may belong to several hash slots.
    pub const ALLOW_CROSS_SLOT_KEYS: Self = Self(1 << 4);

    const NAMES: [(Self, &'static str); 5] = [
        (Self::NO_WRITES, "no-writes"),
        (Self::ALLOW_OOM, "allow-oom"),
        (Self::ALLOW_STALE, "allow-stale"),
        (Self::NO_CLUSTER, "no-cluster"),
        (Self::ALLOW_CROSS_SLOT_KEYS, "allow-cross-slot-keys"),
    ];

    /// Finds a flag by its name.
    pub(crate) fn find(name: &[u8]) -> Option<Self> {
        let mut flags = Self::NAMES.into_iter();
        flags
            .find(|(_, known)| known.as_bytes().eq_ignore_ascii_case(name))
            .map(|(flag, _)| flag)
    }

    /// Returns the flags of both.
    #[must_use]
    pub(crate) fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether all flags of `other` are set.
    pub fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Returns the flags' names.
    pub fn names(self) -> impl Iterator<Item = &'static str> + Clone {
        Self::NAMES
            .into_iter()
            .filter(move |(flag, _)| self.contains(*flag))
            .map(|(_, name)| name)
    }
}
