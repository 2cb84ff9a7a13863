//! Reads the keys of any server of the Redis protocol with ordinary commands, for `tandem copy` and `tandem compare`.
//!
//! ```text
//! pair          the options that name the servers
//! dialect       the commands and peculiarities of a server
//! remote        one database of a server
//! router        a cluster as one database
//! nodes         the masters of a Redis Cluster
//! pace          the amount of work in one round trip
//! part          pieces of a value, in a form that can be written or hashed
//! stream, late  the steps that read a stream
//! pika          finds the values of a name in Pika
//! reading       reads many keys at once, each in parts
//! scan          lists the keys, with `shards`, `node_scan` or `pika_scan` where `SCAN` is not enough
//! sources       several servers as one database
//! databases     the databases that have keys
//! census        a server's own count of its keys
//! hyperloglog   recognizes the strings that mean something else in Pika
//! summary       what is compared of a value
//! difference    finds the keys that differ between two servers
//! ```

pub(crate) mod census;
pub(crate) mod databases;
pub(crate) mod dialect;
pub(crate) mod difference;
pub(crate) mod hyperloglog;
pub(crate) mod late;
mod node_scan;
pub(crate) mod nodes;
pub(crate) mod pace;
pub(crate) mod pair;
pub(crate) mod part;
pub(crate) mod pika;
mod pika_scan;
pub(crate) mod reading;
pub(crate) mod remote;
pub(crate) mod router;
pub(crate) mod scan;
mod shards;
pub(crate) mod sources;
mod stream;
pub(crate) mod summary;
