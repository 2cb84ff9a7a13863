//! An overruled write, and the write that has overruled it.

use crate::ids::{Epoch, ServerId};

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
    /// Number of overruled writes that are folded into the entry, of which `loser` is the latest. At least 1.
    pub count: u64,
}

/// Identifies a conflict on all instances. It omits the winner, because a write can lose to several others.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConflictId {
    database: u32,
    key: Vec<u8>,
    field: Option<Vec<u8>>,
    server_id: ServerId,
    epoch: Epoch,
    incarnation: u64,
    sequence: u64,
}

impl Conflict {
    /// Returns its identity: the database, the key, the field and the losing write.
    pub fn id(&self) -> ConflictId {
        ConflictId {
            database: self.database,
            key: self.key.clone(),
            field: self.field.clone(),
            server_id: self.loser.server_id,
            epoch: self.loser.epoch,
            incarnation: self.loser.incarnation,
            sequence: self.loser.sequence,
        }
    }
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
    /// A change inside a JSON object or array loses to the replacement or removal of that value.
    ReplacedParent,
}

impl Rule {
    /// Returns the rule with this [name](Self::name).
    pub fn named(name: &[u8]) -> Option<Self> {
        let all = [
            Self::LaterValue,
            Self::LaterType,
            Self::LongerExpiry,
            Self::WriteOverRemoval,
            Self::ReplacedParent,
        ];
        all.into_iter().find(|rule| rule.name().as_bytes() == name)
    }

    /// Returns the name in replies.
    pub fn name(self) -> &'static str {
        match self {
            Self::LaterValue => "later-value",
            Self::LaterType => "later-type",
            Self::LongerExpiry => "longer-expiry",
            Self::WriteOverRemoval => "write-over-removal",
            Self::ReplacedParent => "replaced-parent",
        }
    }
}

/// One side of a conflict.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The server id of its master.
    pub server_id: ServerId,
    /// The epoch of its master.
    pub epoch: Epoch,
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
