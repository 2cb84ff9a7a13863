//! Support for earlier releases. The conversion of their keys needs an open tree, and is in `database/earlier.rs`.

mod packing;
mod receivers;
pub(crate) mod tables;

pub use packing::Packing;
pub use receivers::EarlierReceiver;
pub(crate) use receivers::EarlierReceivers;
