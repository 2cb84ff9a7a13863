//! The formats in which Redis and Kvrocks store and send values.
//!
//! ```text
//! RDB data ─ dump::value ─▶ pieces ─┬─▶ a draft: RESTORE, and an import from a live server
//!                                   └─▶ export::commands: an import from a file
//! a draft ─┬─ rdb::value ─▶ RDB data: DUMP, and export::file
//!          └─ export::changes ─▶ export::commands: the writes for a follower
//! ```

pub mod aof;
pub(crate) mod dump;
pub(crate) mod export;
pub(crate) mod rdb;
pub mod write_batch;
