//! The subcommands of `TANDEM`, which the operator, the hub, the tools and other instances send to an instance.
//!
//! ```text
//! AdminCommand ─ to_args ─▶ ["TANDEM", "FOLLOW", "7", "10.0.0.1", "6379"] ─ parse ─▶ AdminCommand
//! ```
//!
//! Different releases talk to each other during an upgrade. The encoded forms, the accepted spellings and the error
//! replies are therefore a wire format: they may be extended, but not changed.

mod command;
mod encode;
mod parse;

pub use command::{
    AdminCommand, ArchiveCommand, BulkCommand, CutOverCommand, ImportCommand, KeyChangesCommand,
    Peer, QuorumCommand, RwCommand, ShardsCommand,
};
pub use parse::{Context, ParseError};

#[cfg(test)]
mod tests;
