//! The server's configuration: `tandem server [FILE] [--config FILE] [--KEY VALUE]...`, `CONFIG
//! GET`, `CONFIG SET` and `CONFIG REWRITE`.
//!
//! ```text
//! file ─ text ─┐                                       ┌─ get, matching   (CONFIG GET)
//!              ├─ source ─ include ─ load ─▶ Config ───┼─ set + check     (CONFIG SET)
//! arguments ───┘                     keys, check       └─ rewrite         (CONFIG REWRITE)
//! ```
//!
//! Keys are spelled as in Redis and Pika. The table `keys` defines how each is read and shown.
//! The table `ignored` lists keys of other servers that have no effect here, with the reason.

#![expect(
    missing_docs,
    reason = "part of the `tandem` binary, not a library for others"
)]

pub mod acl_file;
mod address;
mod check;
mod choices;
mod config;
pub mod deployment;
mod error;
mod events;
mod eviction;
mod ignored;
mod include;
mod keys;
mod leftovers;
mod limited_user;
mod load;
mod nearest;
mod output;
mod renames;
mod rewrite;
mod runtime;
mod secret;
mod secret_files;
mod source;
mod text;
mod throttling;
mod value;

pub use address::{Address, BindAddress};
pub use choices::{
    AppendFsync, AuthClients, BootRole, DebugAccess, DirectReads, LogLevel, OnAbsentSite,
    OnLostPlace, Supervised,
};
pub use config::Config;
pub use error::{ConfigError, Origin, SetError};
pub use events::EventClasses;
pub use eviction::{Eviction, EvictionOrder, EvictionPolicy};
pub use ignored::why_ignored;
pub use keys::{applies_live, primary_name};
pub use limited_user::LIMITED_USER;
pub use load::{KeyRefusal, TakeKey, is_key};
pub use output::{ClientsBound, OutputBufferLimit, OutputBufferLimits};
pub use renames::CommandNames;
pub use runtime::Effect;
pub use secret::{LinkSecrets, Secret, is_secret};
pub use tandem_acl::password_hash;
pub use tandem_proto::is_host;
pub use tandem_proto::status::SERVER_ID_MAX;
pub use text::read_small;
pub use throttling::{Threshold, Throttling};
pub use value::{LINK_PORT_OFFSET, PORT_MAX};

#[cfg(test)]
mod tests;
