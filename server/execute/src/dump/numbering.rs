//! The meaning of the numbers of types and opcodes. No version of the format is refused: data is read if all of its
//! encodings are known. But forks have given some numbers to other encodings than Redis has.

/// The first version that Valkey numbers by itself.
const VALKEY_VERSION: u16 = 80;
/// Dragonfly writes older versions than this, with its own types from 30 on.
const ARRAY_VERSION: u16 = 14;

/// The family of servers that has written some data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Numbering {
    /// Redis, or a fork that claims this version of its format.
    Redis(u16),
    /// Valkey 9 and later.
    Valkey,
}

impl Numbering {
    /// A dump has no header, so only its version tells the family.
    pub(super) fn of_dump(version: u16) -> Self {
        match version {
            VALKEY_VERSION.. => Self::Valkey,
            _ => Self::Redis(version),
        }
    }

    /// Whether the number of a type has the meaning that the reader gives it.
    pub(super) fn has_type(self, number: u8) -> bool {
        match (self, number) {
            (Self::Valkey, _) => number <= 22,
            (Self::Redis(version), 28..) => version >= ARRAY_VERSION,
            // Only release candidates of Redis 7.4 wrote it, and differently from Valkey.
            (Self::Redis(_), _) => number != 22,
        }
    }

    pub(super) fn has_checksum(self) -> bool {
        !matches!(self, Self::Redis(..5))
    }
}
