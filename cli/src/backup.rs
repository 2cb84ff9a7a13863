//! `tandem backup` and `tandem restore`: clients that move databases between a server and a store.
//!
//! ```text
//! server ─ TANDEM BACKUP ─▶ create ─▶ archive (directory or S3) ─▶ restore ─ TANDEM RESTORE ─▶ server
//! ```
//!
//! Servers never see the credentials of the store, and these tools treat the data as opaque bytes.

mod archive;
pub(crate) mod create;
mod location;
pub(crate) mod restore;
mod retry;
