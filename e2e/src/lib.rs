//! Building blocks of the end-to-end tests.
//!
//! ```text
//! process   child processes and scratch directories that never outlive the program
//! client    the RESP client of the support crate
//! story     what acceptance stories are made of: instances, local runtimes, proxies, a ledger
//! cluster   a Kubernetes for stories, and what can be broken in it
//! scale     many resources at once, whose instances are played
//! ```

pub mod cluster;
pub mod process;
pub mod scale;
pub mod story;

pub use tandem_testing::client;
