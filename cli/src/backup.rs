//! `tandem backup`, `archive`, `restore` and `log`: clients that move databases between a server and a store.
//!
//! ```text
//! server ─ TANDEM BACKUP ─▶ create ─▶ archive, in a store ─▶ restore ─ TANDEM RESTORE ─▶ server
//! server ─ TANDEM ARCHIVE ─▶ archiver ─▶ chunks, beside the backups ─▶ until ─┘
//!                               └─▶ upkeep   └─▶ log                     └─▶ verify
//!                                     └─▶ audit
//! ```
//!
//! Servers never see the credentials of the store.

mod archive;
pub(crate) mod archiver;
mod audit;
mod by_keys;
mod chunks;
pub(crate) mod command;
pub(crate) mod convert;
mod create;
mod definitions;
mod download;
mod late;
mod location;
pub(crate) mod log;
mod masters;
pub(crate) mod restore;
mod retention;
mod retry;
mod save;
mod sharded;
mod source;
mod store;
mod time;
mod transfer;
mod until;
mod upkeep;
mod users;
mod verify;
mod window;

pub(crate) use create::SaveOptions;
