//! Streams and their consumer groups.
//!
//! A stream is a collection whose elements are ordered by name. They hold entries, the state of each writer, groups,
//! consumers, pending entries and receipts of producers; `layout.rs` describes them. Each writer keeps its own state in
//! separate elements, so that masters never overwrite each other's.
//!
//! ```text
//! XADD ─▶ entry + state of its writer
//! XREADGROUP > ─▶ unread.rs: which entries no cursor of the group has passed ─▶ pending entries, cursor
//! ```

mod add;
pub(crate) mod changes;
mod claim;
pub(crate) mod commands;
mod consumer;
mod cursor;
mod delete;
pub(crate) mod dump;
mod entry;
mod group;
mod groups;
mod id;
mod idempotence;
mod info;
mod layout;
mod pending;
mod piece;
mod producers;
mod range;
mod read;
mod refuse;
mod release;
mod removal;
mod request;
mod retire;
mod run;
mod set_id;
mod source;
mod state;
mod trim;
mod unread;
mod view;

pub(crate) use add::xadd_fast;
pub use commands::replay_on_stream;
pub use consumer::has_consumer;
pub use groups::LargeGroup;
pub use id::StreamId;
pub(crate) use layout::is_entry;
pub use piece::StreamPiece;
pub(crate) use producers::Limit;
pub use range::{stream_additions, stream_length};
pub(crate) use read::time_to_claim;
pub(crate) use request::{blocks, time_limit, with_last_ids, with_time_limit};

/// The encoding that Redis would use.
pub(crate) const ENCODING: &str = "stream";
