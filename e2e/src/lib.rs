//! Building blocks of the end-to-end tests.
//!
//! ```text
//! usage     the CPU time and memory of a process
//! wait      polls a condition slowly, and reports the last error at the timeout
//! story     parts of stories: instances, local runtimes, proxies, a ledger
//! cluster   a Kubernetes cluster for stories, with fault injection
//! driver    seeds and checks of the fault driver
//! history   histories of concurrent clients under faults, checked for linearizability
//! scale     many resources at once, with simulated instances
//! ```
//!
//! `cluster` and `scale` need the feature `cluster`.

#[cfg(feature = "cluster")]
pub mod cluster;
pub mod driver;
pub mod history;
#[cfg(feature = "cluster")]
pub mod scale;
pub mod story;
pub mod usage;
pub mod wait;

pub use tandem_support::{authority, client, process};
