//! The storage of a key's elements: a copy-on-write B+ tree whose nodes can be unloaded to disk.
//!
//! ```text
//! rows    the tree
//! leaf    up to 64 elements, packed into one allocation
//! pages   nodes on disk, which are read through a callback of the store
//! order   the sort orders
//! ```
//!
//! This layer keeps elements with their dots in order. The rules that decide which elements to keep are in `object`.

pub(crate) mod leaf;
pub(crate) mod order;
pub(crate) mod pages;
pub(crate) mod rows;
