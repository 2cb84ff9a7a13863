//! Single plans for fixed observations, mostly compared as text.

#![expect(
    clippy::needless_raw_string_hashes,
    reason = "expect-test writes them when it updates"
)]

mod addresses;
mod archive;
mod blind;
mod bootstrap;
mod detection;
mod disruptions;
mod duplication;
mod elections;
mod failover;
mod fixture;
mod group_services;
mod healing;
mod hub;
mod hub_voters;
mod inspect;
mod level;
mod maintenance;
mod messages;
mod obstacles;
mod pair;
mod placement;
mod planned;
mod promotion_timeout;
mod redundancy;
mod repair;
mod resync;
mod returning;
mod rw;
mod single;
mod too_old;
mod voters;
