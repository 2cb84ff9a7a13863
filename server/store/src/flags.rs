//! The store's bits in an object's flags.

/// The object differs from the tree.
pub(crate) const DIRTY: u8 = 1;
/// The object was used since the unloader passed, or since a checkpoint wrote it.
pub(crate) const TOUCHED: u8 = 2;
/// The tree holds a version of this key.
pub(crate) const IN_TREE: u8 = 4;
/// The tree's version has content.
pub(crate) const TREE_PRESENT: u8 = 8;
/// The tree's version has an expiry.
pub(crate) const TREE_EXPIRES: u8 = 32;
/// A checkpoint is writing the object.
pub(crate) const FLUSHING: u8 = 16;
/// Another group may know an earlier version of this key.
pub(crate) const KNOWN: u8 = 64;
/// The object was read from the tree, and has not changed since.
pub(crate) const LOADED: u8 = 128;
