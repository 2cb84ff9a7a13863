//! Disk faults and crashes: no acknowledged write is lost, and no damaged data is served.

mod ageing;
mod bytes;
mod cold_collections;
mod cold_set;
mod compaction;
mod disk;
mod kills;
mod memory;
mod removals;
mod slow_reads;

pub(crate) use bytes::flip;
pub(crate) use disk::{ballast, fill, on_small_disk};
