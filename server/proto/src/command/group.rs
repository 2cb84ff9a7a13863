//! The families of commands.

/// A family of commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Group {
    /// Strings and counters.
    String,
    /// Bits of strings.
    Bitmap,
    /// Hashes.
    Hash,
    /// Lists.
    List,
    /// Sets.
    Set,
    /// Sorted sets.
    Zset,
    /// Geospatial indexes.
    Geo,
    /// HyperLogLogs.
    HyperLogLog,
    /// Streams.
    Stream,
    /// JSON documents.
    Json,
    /// Bloom filters.
    Bloom,
    /// Keys of any type.
    Generic,
    /// `MULTI` and related commands.
    Transactions,
    /// Lua scripts and functions.
    Scripting,
    /// Publish and subscribe.
    PubSub,
    /// The connection itself.
    Connection,
    /// The server and its databases.
    Server,
}

impl Group {
    /// Returns the name that `COMMAND DOCS` shows.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Bitmap => "bitmap",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::Zset => "sorted-set",
            Self::Geo => "geo",
            Self::HyperLogLog => "hyperloglog",
            Self::Stream => "stream",
            Self::Json => "json",
            Self::Bloom => "bf",
            Self::Generic => "generic",
            Self::Transactions => "transactions",
            Self::Scripting => "scripting",
            Self::PubSub => "pubsub",
            Self::Connection => "connection",
            Self::Server => "server",
        }
    }
}

/// The families that are modules in Redis, by the names under which client libraries look for them.
pub const MODULES: [(&str, Group); 2] = [("ReJSON", Group::Json), ("bf", Group::Bloom)];
