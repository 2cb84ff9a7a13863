//! Writes to the objects of a resource, with ownership checks and backoff.

pub mod failures;
pub mod writer;
