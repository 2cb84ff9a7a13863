//! Flags that a script declares in its first line, or a function at registration.

bitflags::bitflags! {
    /// A set of flags with Redis' meanings (`scripts_flags_def` in `script.c`).
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    pub struct ScriptFlags: u8 {
        /// The script runs no write commands.
        const NO_WRITES = 1;
        /// The script may run when the memory limit is exceeded.
        const ALLOW_OOM = 1 << 1;
        /// The script may run on a replica with stale data.
        const ALLOW_STALE = 1 << 2;
        /// The script does not run in cluster mode.
        const NO_CLUSTER = 1 << 3;
        /// The keys of the script may belong to several hash slots.
        const ALLOW_CROSS_SLOT_KEYS = 1 << 4;
    }
}

impl ScriptFlags {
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

    /// Returns the flags' names.
    pub fn names(self) -> impl Iterator<Item = &'static str> + Clone {
        Self::NAMES
            .into_iter()
            .filter(move |(flag, _)| self.contains(*flag))
            .map(|(_, name)| name)
    }
}
