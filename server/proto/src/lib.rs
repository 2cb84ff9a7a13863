//! The Redis protocol, the command table, the `TANDEM` subcommands and the status types. The crate is pure: it uses no
//! runtime, clock or files.
//!
//! ```text
//! client bytes ─ resp ─▶ Args ─ command::lookup ─▶ CommandSpec ─ (execute) ─▶ reply ─▶ client bytes
//!                                                            reply bytes ─ value ─▶ Value   (tools, tests)
//! ```

mod address;
pub mod admin;
mod backoff;
pub mod command;
pub mod conflict;
pub mod error;
pub mod glob;
mod ids;
pub mod number;
pub mod previous;
mod refusal;
pub mod reply;
pub mod resp;
mod secret;
pub mod shards;
pub mod stalls;
pub mod status;
pub mod value;
pub mod words;

pub use address::{Address, Contact, Contacts, Side, is_host, parse_host};
pub use backoff::Backoff;
pub use command::{CommandId, CommandSpec, Flags, Group};
pub use error::ProtocolError;
pub use ids::{Epoch, InstanceId, ServerId, ShardId, StoredDatabase};
pub use refusal::{Code, Refusal, Wording};
pub use reply::{Protocol, Reply};
pub use resp::{Args, ArgsView, Limits, Parsed, parse_command};
pub use secret::Secret;
pub use value::Value;
