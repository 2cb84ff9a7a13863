//! Disk faults and crashes: nothing acknowledged is lost, nothing damaged is served.

mod bytes;
mod disk;
mod kills;
mod memory;

pub(crate) use bytes::flip;
pub(crate) use disk::{ballast, fill, on_small_disk};
