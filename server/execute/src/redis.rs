//! The formats in which Redis and Kvrocks store and send data. `dump` and `export` convert stored values with them:
//!
//! ```text
//! RDB data ─ dump::value ─▶ pieces ─┬─▶ a draft: RESTORE, and an import from a live server
//!                                   └─ export::pieces ─▶ commands: an import from a file
//! a draft ─┬─ dump::encode ─▶ RDB data: DUMP, and export::file
//!          └─ export::changes ─▶ commands: the writes for a follower
//! ```

pub mod aof;
pub(crate) mod buffer;
pub(crate) mod commands;
pub(crate) mod rdb;
pub mod write_batch;
