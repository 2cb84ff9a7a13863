//! One database's log: the only durable record of its writes.
//!
//! ```text
//! LSN (bytes since the log began):   purged │ kept ........................ head
//!   base of oldest segment ≤ replay_from ≤ durable ≤ written ≤ appended (= head)
//! ```
//!
//! Appended bytes are in memory. Written bytes are in the kernel: they survive `kill -9`, may be shipped, and are
//! acknowledged with `appendfsync everysec`. Durable bytes survive a power loss, and are acknowledged with `appendfsync
//! always`.

mod buffers;
mod cursor;
mod format;
mod frame;
mod heads;
mod reader;
mod recent;
mod recover;
mod segment;
mod timing;
mod writer;

pub use format::{BLOCK_BYTES, Class, Damage, Entry};
pub use frame::{Frame, LogOptions, Tail};
pub use heads::{Known, has_segments};
pub(crate) use heads::{SET_ASIDE_EXTENSION, has_content};
pub use reader::{LogReader, ReadError};
pub use recent::RecentBudget;
pub use recover::{Corruption, Recovered, scan};
pub use segment::{Position, SegmentHead, SegmentInfo};
pub use timing::{BOUNDS_US, GROUPS, Timing};
pub use writer::{Log, LogError, is_out_of_space};
