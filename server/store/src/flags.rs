//! The store's bits in an object's flags.

/// Differs from what the tree holds.
pub(crate) const DIRTY: u8 = 1;
/// Touched since the evictor passed, or since a checkpoint wrote it.
pub(crate) const TOUCHED: u8 = 2;
/// The tree holds a version of this key.
pub(crate) const IN_TREE: u8 = 4;
/// That version has content.
pub(crate) const TREE_PRESENT: u8 = 8;
/// That version has an end.
pub(crate) const TREE_EXPIRES: u8 = 32;
/// Handed to a checkpoint that has not finished.
pub(crate) const FLUSHING: u8 = 16;
/// Another group may know an earlier version of this key.
pub(crate) const KNOWN: u8 = 64;
/// Read from the tree, and not changed since.
pub(crate) const LOADED: u8 = 128;
