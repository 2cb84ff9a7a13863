//! The life cycle of the process: start, threads, shutdown, and cooperation with service managers.

pub mod call_filter;
mod descriptors;
mod executor;
mod node;
pub mod scratch;
pub mod service;
pub mod start;
pub mod trial;
