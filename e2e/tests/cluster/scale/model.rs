//! The simulated instances of the planner's tests.

#![expect(dead_code, reason = "the operator is real here, and nothing fails")]

#[path = "../../../../operator/plan/tests/planner/convergence/blindness.rs"]
mod blindness;
#[path = "../../../../operator/plan/tests/planner/convergence/elections.rs"]
mod elections;
#[path = "../../../../operator/plan/tests/planner/convergence/execute.rs"]
mod execute;
#[path = "../../../../operator/plan/tests/planner/convergence/status.rs"]
mod status;
#[path = "../../../../operator/plan/tests/planner/convergence/world.rs"]
mod world;

pub(super) use world::World;
