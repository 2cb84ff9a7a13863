//! The parts of `compare`, `conflicts` and `restore` that `tandem` shares with the `kubectl` plugin.

pub mod compare;
pub mod conflicts;
pub mod restore;
