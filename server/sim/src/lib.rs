//! A simulated disk, a seeded random generator and a deterministic scan, for the simulator and other tests.
//!
//! The simulator itself is the test `seeds`. It needs the planner and the hub, which the tests of the store
//! should not have to build.

pub mod disk;
pub mod random;
pub mod scan;
