//! Runs plans against a simulated world in which instances are killed, hung, cordoned, deleted, updated and scaled,
//! plans are delayed or repeated, and the planner is cut off. It must leave alone the working instances that it cannot
//! reach, and two instances must never write under one epoch. In the end, no write may be missing, `-rw`
//! must have a target, and the plan must be idle.
//!
//! The scale tests run the same instances under a real operator; see `e2e/tests/cluster/scale/model.rs`.

#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "functions that several tests share"
)]

mod blindness;
mod chaos;
mod disturb;
mod elections;
mod execute;
mod seeds;
mod starvation;
mod status;
mod topology;
mod world;
