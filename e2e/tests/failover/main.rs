//! Failover in `tandem local`, with the real binary and one file per guarantee.

#![expect(clippy::unwrap_used, reason = "an error fails the story")]

mod blind;
mod copy;
mod disk;
mod driver;
mod duplication;
mod hang;
mod history;
mod hub;
mod kill;
mod lagging;
mod maintenance;
mod manifest;
mod outage;
mod quorum;
mod repair;
mod runtime;
mod rw;
mod shards;
mod single;
mod stalls;
mod status;
mod support;
mod unattended;
