//! Server processes, whether this runtime or an earlier one has started them.

pub(crate) mod child;
mod health;
pub mod table;
