//! The life cycle of the process: start, threads, shutdown, and cooperation with service managers.

mod descriptors;
mod executor;
mod node;
pub mod scratch;
pub mod service;
pub mod start;
pub mod trial;
