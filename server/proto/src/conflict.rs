//! The entries of the journal of conflicts.
//!
//! ```text
//! TANDEM CONFLICTS [cursor] [MATCH pattern] [COUNT count] [DB number] [REV]
//! ```
//!
//! As with `SCAN`, an iteration begins and ends with cursor 0. `REV` returns the newest entries first.

/// Number of bytes of a value that an entry keeps.
pub const EXCERPT_BYTES_MAX: usize = 256;

/// An acknowledged write that a merge has overruled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// The database: its stored number within the store, and the number that clients select in a reply.
    pub database: u32,
    /// The key.
    pub key: Vec<u8>,
    /// The field, member or id, unless the conflict concerns the whole key.
    pub field: Option<Vec<u8>>,
    /// Why the winner has won.
    pub rule: Rule,
    /// The write that was overruled.
    pub loser: Write,
    /// The write that has overruled it.
    pub winner: Write,
}

/// The reason for the outcome of a conflict.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Rule {
    /// Of two values, the later one wins.
    LaterValue,
    /// Of two types, the later one wins.
    LaterType,
    /// Of two expiries, the longer one wins. The values are Unix milliseconds, or `never`.
    LongerExpiry,
    /// A write wins over a removal.
    WriteOverRemoval,
}

impl Rule {
    /// Returns the name in replies.
    pub fn name(self) -> &'static str {
        match self {
            Self::LaterValue => "later-value",
            Self::LaterType => "later-type",
            Self::LongerExpiry => "longer-expiry",
            Self::WriteOverRemoval => "write-over-removal",
        }
    }
}

/// One side of a conflict.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The server id of its master.
    pub server_id: u32,
    /// The epoch of its master.
    pub epoch: u64,
    /// The incarnation of its origin.
    pub incarnation: u64,
    /// Its sequence number in that origin.
    pub sequence: u64,
    /// Unix milliseconds on the clock of its master.
    pub time_ms: u64,
    /// The value; `None` for a removal, or if the journal omits values.
    pub value: Option<Excerpt>,
}

/// The beginning of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Excerpt {
    /// At most [`EXCERPT_BYTES_MAX`] bytes.
    pub bytes: Vec<u8>,
    /// The length of the whole value.
    pub length: u64,
}

impl Excerpt {
    /// Cuts a value to the limit.
    pub fn of(value: &[u8]) -> Self {
        Self {
            bytes: value[..value.len().min(EXCERPT_BYTES_MAX)].to_vec(),
            length: value.len() as u64,
        }
    }
}

/// One reply of `TANDEM CONFLICTS`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    /// The cursor of the next page, or 0 after the last one.
    pub cursor: u64,
    /// The entries that match.
    pub conflicts: Vec<Conflict>,
}
