//! Commands on sites in memory: their replies, conflicts, convergence and allocations.

mod against_redis;
mod allocations;
mod conflicts;
mod convergence;
mod world;
