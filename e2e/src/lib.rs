//! Building blocks of the end-to-end tests.
//!
//! ```text
//! process   child processes and scratch directories that never outlive the program
//! client    the RESP client of the support crate
//! story     parts of stories: instances, local runtimes, proxies, a ledger
//! cluster   a Kubernetes cluster for stories, with fault injection
//! history   histories of concurrent clients under faults, checked for linearizability
//! scale     many resources at once, with simulated instances
//! ```

pub mod cluster;
pub mod history;
pub mod process;
pub mod scale;
pub mod story;

pub use tandem_support::client;
