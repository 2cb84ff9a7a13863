//! The data types, and all that the model needs to know about one whose elements merge independently.

/// Type of a key's content. If a key has content of several types and no type cell, the first variant wins (rule 12).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Kind {
    /// A string or number.
    String = 0,
    /// Fields and values.
    Hash = 1,
    /// Members.
    Set = 2,
    /// Members with scores.
    Zset = 3,
    /// Values by position.
    List = 4,
    /// Values by name, in the order of names.
    Stream = 5,
    /// The expiry and the order of hash fields. Never the visible type of a key.
    FieldExpiry = 6,
    /// The values of a JSON document. Each begins with a varint, which an increment leaves as it is (rule 22).
    Json = 7,
    /// The parts of a Bloom filter. Concurrent writes to one are combined bit by bit (rule 23).
    Bloom = 8,
}

impl Kind {
    /// All kinds, in order of precedence.
    pub const ALL: [Self; 9] = [
        Self::String,
        Self::Hash,
        Self::Set,
        Self::Zset,
        Self::List,
        Self::Stream,
        Self::FieldExpiry,
        Self::Json,
        Self::Bloom,
    ];

    /// Returns the name that `TYPE` reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Hash | Self::FieldExpiry => "hash",
            Self::Set => "set",
            Self::Zset => "zset",
            Self::List => "list",
            Self::Stream => "stream",
            Self::Json => "ReJSON-RL",
            Self::Bloom => "MBbloom--",
        }
    }

    /// Returns the type of key that elements of this kind belong to.
    #[inline]
    pub(crate) fn owner(self) -> Self {
        if self == Self::FieldExpiry {
            Self::Hash
        } else {
            self
        }
    }

    /// Returns the bit of its owner in a set of types. The encoding of a cell also allows 16 kinds.
    #[inline]
    pub(crate) fn bit(self) -> u16 {
        1 << self.owner() as u8
    }

    /// Returns how its elements are sorted. Stored collections depend on it.
    #[inline]
    pub(crate) fn sorting(self) -> Sorting {
        match self {
            Self::Hash | Self::Set | Self::Zset => Sorting::Hash,
            Self::List => Sorting::Position,
            Self::String | Self::Stream | Self::FieldExpiry | Self::Json | Self::Bloom => {
                Sorting::Name
            }
        }
    }

    /// Whether blocking commands wait for its elements.
    #[inline]
    pub fn is_awaited(self) -> bool {
        matches!(self, Self::List | Self::Zset | Self::Stream)
    }

    /// Whether it is the type of a module in Redis.
    #[inline]
    pub fn is_module(self) -> bool {
        matches!(self, Self::Json | Self::Bloom)
    }

    /// Returns the kind with this discriminant.
    pub fn from_u8(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }
}

/// The order in which the elements of a collection are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sorting {
    /// By the hash of their names, which a scan needs.
    Hash,
    /// By their names, which allows reading a range.
    Name,
    /// By their positions in a list.
    Position,
}
