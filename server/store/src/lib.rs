//! Log, shards, trees, recovery and resync of the databases of one instance.

mod agenda;
pub mod background;
pub mod cells;
mod cold;
mod commit_point;
pub mod counts;
pub mod database;
pub mod disk;
pub mod error;
mod flags;
pub mod hash;
mod interests;
mod listener;
pub mod log;
pub mod manifest;
pub mod numbering;
mod observer;
mod prefetch;
mod readers;
mod record_info;
mod residence;
pub mod resync;
mod shard;
mod span;
pub mod store;
mod sync_point;
pub mod tree;
mod unsaved;
pub mod usage;

pub use database::{Access, Database, KeyView, Locked, LockedKey, LockedView, Options, Receipt};
pub use error::{ResyncError, StoreError};
pub use listener::Listener;
pub use numbering::Numbering;
pub use observer::{Change, Changes, Observer, read_copies};
pub use store::{SYSTEM, Store};
pub use unsaved::Unsaved;
