//! Commands on sites in memory: their replies, conflicts, convergence, allocations and completeness.

mod against_redis;
mod allocations;
mod bloom;
mod completeness;
mod conflicts;
mod convergence;
mod exports;
mod insertion;
mod json;
mod json_storage;
mod modules;
mod replies;
mod site;
mod unpacked_json;
mod world;
