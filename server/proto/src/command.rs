//! The command table: the name, arity, flags, key positions and rules of admission of each command.
//!
//! Sessions, transactions, replicas and `COMMAND` all consult the same [`CommandSpec`], so they never disagree.

mod category;
mod describe;
mod flags;
mod group;
mod index;
mod keys;
mod named;
mod rules;
mod subcommand;
mod syntax;
mod table;

pub use category::Category;
pub use describe::{answer_command, refuse_arity, refuse_subcommand, refuse_unknown, write_help};
pub use flags::Flags;
pub use group::{Group, MODULES};
pub use index::lookup;
pub use keys::{Access, KeyPosition, KeySpec};
pub use named::Named;
pub use rules::{Mode, Rules};
pub use subcommand::{Chosen, Subcommand};
pub use table::{CommandId, CommandSpec, all};

#[cfg(test)]
mod reference_page;
#[cfg(test)]
mod tests;
