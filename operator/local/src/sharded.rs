//! A `ShardedCluster` on this machine. Each shard is a resource with its own directory, ports and controller.

mod run;
mod runtime;
mod status;
mod template;

pub(crate) use run::run;
pub(crate) use status::status;
