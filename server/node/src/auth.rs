//! Users and their permissions, and the delay after failed logins.

pub mod account;
mod confirmed;
pub mod denials;
pub mod failed_logins;
pub(crate) mod hashes;
mod history;
pub(crate) mod login;
mod stored;
pub mod users;
pub(crate) mod version;
