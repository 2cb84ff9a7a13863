//! Pure planning for every kind of resource.
//!
//! ```text
//! spec ── validate ──▶ Fleet     ┐
//!                     Observed  ─┼─▶ plan ─▶ FleetPlan { claims, steps, services, status, events }
//!                         now   ─┘
//! ```
//!
//! The planner does no I/O and reads no clock. Observations and plans are plain values, with ages instead of instants,
//! and the same input gives the same plan. [`group`] decides the failover of one group, and [`fleet`] plans for all
//! groups of a resource. Every kind of resource uses both.

pub mod claim;
pub mod contact;
pub mod detection;
pub mod diagnosis;
mod double_master;
pub mod duplication;
mod earlier;
pub mod election;
pub mod electorate;
pub mod events;
pub mod explanation;
pub mod failover_start;
pub mod fleet;
pub mod group;
mod hub_cluster;
pub mod kind;
pub mod lifecycle;
pub mod observed;
pub mod obstacle;
pub mod outcome;
pub mod placement;
pub mod reach;
pub mod report;
pub mod request;
mod restart;
pub mod salvage;
pub mod sharding;
mod single_master;
pub mod stalls;
pub mod state;
pub mod step;
pub mod suffix;
pub mod timing;
mod violations;

pub use claim::Claim;
pub use kind::Kind;
pub use observed::{
    Address, Answer, Attempt, InstanceObservation, Observed, Process, VolumeIdentity,
};
pub use obstacle::{Obstacle, ObstacleKind};
pub use placement::{Placement, Trouble};
pub use reach::Reach;
pub use request::{Reply, Request, RequestKind};
pub use step::{Peer, Resync, Step, StepKey};
pub use timing::Timing;
