//! Watches of the API server, and the view of the cluster that they maintain.

pub mod decoded;
pub mod duplications;
pub mod health;
mod listing;
mod policies;
pub(crate) mod shards;
pub mod stream;
pub mod tasks;
pub mod world;
