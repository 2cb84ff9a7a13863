//! Carries out plans with local processes.

mod adopt;
mod args;
pub mod backend;
pub(crate) mod directory;
pub mod duplications;
mod fault;
pub mod inventory;
