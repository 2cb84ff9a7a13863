//! Tests of the planner through its public interface.

mod convergence;
mod sharding;
mod snapshots;
