//! Caches of watched objects.

pub(crate) mod nodes;
pub(crate) mod room;
pub(crate) mod slim;
pub mod store;
