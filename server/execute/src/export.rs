//! Describes objects to Redis: whole ones as an RDB file, and changes as the commands of a replication stream.

pub(crate) mod changes;
pub(crate) mod file;
pub(crate) mod key;
mod list;
pub(crate) mod pieces;
