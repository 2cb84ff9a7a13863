//! Thin wrappers around the operating system.

pub mod clock;
pub mod http;
pub mod output;
pub mod random;
pub mod signals;
