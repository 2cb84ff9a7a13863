//! The files in the directory of a local runtime.

pub mod atomic;
pub mod claims;
pub mod layout;
pub mod reports;
pub mod secret;
pub mod state;
pub(crate) mod users;
