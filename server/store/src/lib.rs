//! Log, shards, trees, recovery and resync of the databases of one instance.

mod agenda;
pub mod background;
pub mod cells;
mod cold;
pub mod counts;
pub mod database;
pub mod disk;
pub mod error;
pub mod flags;
pub mod hash;
mod interests;
mod listener;
pub mod log;
pub mod manifest;
pub mod prefetch;
pub mod resync;
pub mod shard;
mod span;
pub mod store;
mod sync_point;
pub mod tree;
mod unsaved;

pub use database::{Database, Locked, LockedKey, Options, Receipt};
pub use error::StoreError;
pub use listener::Listener;
pub use store::{SYSTEM, Store};
pub use unsaved::Unsaved;
