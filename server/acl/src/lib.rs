//! Access control rules of Redis 7.2 (`acl.c`). Pure: the server decides where users are kept.
//!
//! ```text
//! rules ─▶ User ─ passwords
//!               └ selectors: commands, key patterns, channel patterns ─ check(command) ─▶ Denial
//! ```

mod commands;
mod denial;
mod error;
mod file;
mod missing;
mod selector;
mod user;

pub use denial::Denial;
pub use error::{FileError, Reason, RuleError};
pub use file::parse_file;
pub use missing::is_missing_command;
pub use selector::{DefaultChannels, Selector};
pub use user::{DEFAULT_USER, User, is_user_name, password_hash, replayable};

#[cfg(test)]
mod tests;
