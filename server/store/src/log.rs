//! One database's log: the only durable record of its writes.
//!
//! ```text
//! LSN (bytes since the log began):   purged │ kept ........................ head
//!   base of oldest segment ≤ replay_from ≤ synced ≤ durable ≤ written ≤ appended (= head)
//! ```
//!
//! Appended bytes are in memory. Written bytes are in the kernel: they survive `kill -9`, may be shipped, and are
//! acknowledged with `appendfsync everysec`. Durable bytes survive a power loss, and are acknowledged with `appendfsync
//! always`. Until the log's own files are synced, the [`Ring`] has a copy of them.

mod buffers;
mod cursor;
mod format;
mod frame;
mod heads;
mod joint;
mod piece;
mod reader;
mod recent;
mod recover;
mod ring;
mod segment;
mod timing;
mod writer;

pub use format::{BLOCK_BYTES, Class, Damage, Entry};
pub use frame::{Frame, LogOptions, Tail};
pub use heads::{Known, has_segments};
pub(crate) use heads::{SET_ASIDE_EXTENSION, has_content};
pub use joint::Joint;
pub(crate) use piece::Piece;
pub use reader::{LogReader, ReadError};
pub use recent::RecentBudget;
pub(crate) use recover::create;
pub use recover::{Corruption, Recovered, scan};
pub use ring::Ring;
pub(crate) use ring::{Joining, Leftovers};
pub use segment::{Position, SegmentHead, SegmentInfo};
pub use timing::{BOUNDS_US, GROUPS, Timing};
pub use writer::{Log, LogError, is_out_of_space};
