//! Reads the keys of any server of the Redis protocol with ordinary commands, for `tandem copy` and `tandem compare`.
//!
//! ```text
//! remote       one database of a server, and its scan
//! router       a cluster as one database
//! shards       the scan of a ShardedCluster
//! nodes        the masters of a Redis Cluster
//! node_scan    their scan
//! part         pieces of a value, in a form that can be written or hashed
//! pace         the amount of work in one round trip
//! stream       the steps that read a stream
//! reading      reads many keys at once, each in parts
//! difference   finds the keys that differ between two servers
//! ```

pub(crate) mod difference;
pub(crate) mod late;
mod node_scan;
pub(crate) mod nodes;
pub(crate) mod pace;
pub(crate) mod part;
pub(crate) mod reading;
pub(crate) mod remote;
pub(crate) mod router;
mod shards;
mod stream;
