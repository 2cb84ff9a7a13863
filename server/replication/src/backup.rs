//! The server's side of backups, restores and the archive.

pub mod archive;
pub mod downloads;
pub mod session;
