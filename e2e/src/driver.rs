//! The parts that the fault drivers of `tandem local` and of Kubernetes share.
//!
//! ```text
//! seeds         the seeds that a run plays
//! health        compares the status with what clients find
//! modules       a JSON document and a Bloom filter that grow with each round
//! application   a client that renews TTLs and revokes sessions while a site is lost
//! visitors      clients that read from a returning site as soon as it answers
//! ```

mod application;
pub mod health;
pub mod modules;
mod seeds;
mod visitors;

pub use application::Application;
pub use seeds::Seeds;
pub use visitors::Visitors;
