//! The shell of the operator: input and output only.
//!
//! ```text
//! watch event ─▶ observe ─▶ plan ─▶ claim ─▶ act ─▶ status
//!                I/O        PURE    CAS      I/O    one write
//! ```
//!
//! Decisions are made in `tandem-plan`; what differs between machines stands behind [`runtime::Runtime`].

#![expect(
    missing_docs,
    reason = "part of the `tandem` binary, not a library for others"
)]
#![deny(clippy::print_stderr, reason = "panics when it cannot be written")]

pub mod act;
pub mod backup;
pub mod clock;
pub mod compare;
pub mod crds;
mod duplicate;
pub mod error;
mod http;
pub mod instance_client;
mod invitation;
pub mod journal;
pub mod kinds;
pub mod local;
pub mod manifest;
pub mod observe;
pub mod operator;
pub mod output;
pub mod page;
pub mod plugin;
pub mod reconcile;
pub mod runtime;
mod server_config;
mod signals;
pub mod status;
pub mod telemetry;
pub mod traces;
pub mod view;
pub mod yaml;
