//! Users and their permissions, and the defences against connections that have not authenticated.

pub mod account;
pub mod denials;
pub mod failed_logins;
pub(crate) mod hashes;
mod history;
pub(crate) mod login;
mod stored;
pub(crate) mod unauthenticated;
pub mod users;
pub(crate) mod version;
