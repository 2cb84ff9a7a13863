//! The parts of `compare` and `restore` that the `tandem` commands share with the `kubectl` plugin.

pub mod compare;
pub mod restore;
