//! Single plans for fixed observations, mostly compared as text.

#![expect(
    clippy::needless_raw_string_hashes,
    reason = "expect-test writes them when it updates"
)]

mod detection;
mod duplication;
mod failover;
mod fixture;
mod formation;
mod hub;
mod maintenance;
mod moves;
mod obstacles;
mod opening;
mod repair;
mod resync;
mod rw;
mod texts;

/// Claims and Services of a healthy pair with one replica per slot.
pub(crate) const WHOLE: &str = "
claims:
  a: {epoch: 1, instance: dm-a-0}
  b: {epoch: 1, instance: dm-b-0}
services: {dm-rw: [dm-a-0], dm-ro: [dm-a-1, dm-b-1], dm-a: [dm-a-0], dm-b: [dm-b-0]}
";
