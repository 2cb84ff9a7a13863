//! The reconcile loop that the Kubernetes runtime and the local runtime share.
//!
//! ```text
//! watch event ─▶ observe ─▶ plan ─▶ claim ─▶ act ─▶ status
//!                I/O        PURE    CAS      I/O    one write
//! ```
//!
//! `tandem-plan` makes the decisions, and this crate does the I/O. [`runtime::Runtime`] hides the differences
//! between pods and local processes.

#![expect(
    missing_docs,
    reason = "part of the `tandem` binary, not a library for others"
)]
#![deny(
    clippy::print_stderr,
    reason = "`eprintln!` panics if stderr is closed"
)]

pub mod act;
mod duplicate;
pub mod error;
pub mod failover_reports;
pub mod instance_client;
pub mod leadership;
pub mod observe;
pub mod page;
pub mod reconcile;
pub mod resource;
pub mod runtime;
pub mod sharding;
pub mod system;
pub mod tools;
pub mod traces;
pub mod view;
