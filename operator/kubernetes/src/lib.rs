//! `tandem operator`: runs instances as pods, keeps claims in Leases, and routes clients with Services.
//!
//! Each module uses only those above it:
//!
//! | Module | Contents |
//! | --- | --- |
//! | `error`, `names`, `decode` | Errors; names, labels and ports; conversion from JSON |
//! | `earlier` | Support for earlier releases |
//! | `tls_stage` | The steps in which TLS is turned on |
//! | `cache` | Watched objects, reduced to the fields that the operator reads |
//! | `desired`, `patch`, `ownership` | The validated resource; merge patches; owner references |
//! | `objects` | Builders of the desired objects |
//! | `observe` | Observations of pods, volumes and Services for the planner |
//! | `watch` | The watches that fill the caches, and their health |
//! | `write`, `backups` | Writes with backoff; the status of backups |
//! | `archive`, `restore` | The archiver and its status; `spec.restoreFrom` |
//! | `reconciling` | The condition by which Helm and Flux wait for a change |
//! | `runtime` | The implementations of `Runtime` and `ShardRuntime` |
//! | `controller` | Leader election, one controller per resource, status, events and metrics |

#![expect(
    missing_docs,
    reason = "part of the `tandem` binary, not a library for others"
)]
#![deny(
    clippy::print_stderr,
    reason = "`eprintln!` panics if stderr is closed"
)]

pub mod archive;
pub mod backups;
pub mod cache;
pub mod controller;
pub mod decode;
pub mod desired;
mod earlier;
pub mod error;
pub mod names;
pub mod objects;
pub mod observe;
pub mod ownership;
mod patch;
mod reconciling;
pub mod restore;
pub mod runtime;
pub mod tls_stage;
pub mod watch;
pub mod write;
