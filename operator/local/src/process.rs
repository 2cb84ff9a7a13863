//! Server processes, whether this runtime or an earlier one has started them.

pub(crate) mod child;
pub mod table;
