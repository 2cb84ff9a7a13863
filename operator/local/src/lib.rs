//! `tandem local` and `tandem status`: runs instances as child processes, keeps claims in files, and routes clients
//! through TCP proxies on loopback.
//!
//! Each module uses only those above it:
//!
//! | Module | Contents |
//! | --- | --- |
//! | `error`, `manifest` | Errors; the file that describes the resource |
//! | `net`, `process` | Ports and proxies; child processes |
//! | `files` | The files in the runtime's directory |
//! | `runtime` | The implementation of `Runtime` |
//! | `resource` | One running resource with its controller |
//! | `run`, `status` | The two commands, for one kind of resource |
//! | `sharded` | The same for a `ShardedCluster`, whose shards are such resources |
//! | `commands` | Selects the kind |

#![expect(
    missing_docs,
    reason = "part of the `tandem` binary, not a library for others"
)]
#![deny(
    clippy::print_stderr,
    reason = "`eprintln!` panics if stderr is closed"
)]

pub mod commands;
pub mod error;
pub mod files;
pub mod manifest;
pub mod net;
pub mod process;
mod resource;
pub mod run;
pub mod runtime;
mod sharded;
pub mod status;
