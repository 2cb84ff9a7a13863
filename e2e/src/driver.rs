//! The parts that the fault drivers of `tandem local` and of Kubernetes share.
//!
//! ```text
//! seeds     the seeds that a run plays
//! health    compares the status with what clients find
//! modules   a JSON document and a Bloom filter that grow with each round
//! ```

pub mod health;
pub mod modules;
mod seeds;

pub use seeds::Seeds;
