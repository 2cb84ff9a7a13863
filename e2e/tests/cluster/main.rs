//! Stories on Kubernetes.
//!
//! ```text
//! TANDEM_CLUSTER=1 cargo test --workspace --features cluster --test cluster -- --ignored smoke::
//! ```

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "an error fails the story"
)]

mod api;
mod api_away;
mod as_run;
mod away;
mod backup;
mod blind;
mod copy;
mod cuts;
mod driver;
mod duplication;
mod encryption;
mod foreign_cluster;
mod full;
mod grow;
mod history;
mod hub;
mod late;
mod lose;
mod lost_node;
mod maintenance;
mod measure;
mod memory;
mod nodes;
mod objects;
mod plugin;
mod policies;
mod remove;
mod roll;
mod roll_volumes;
mod roll_watch;
mod rw;
mod scale;
mod scale_replicas;
mod secrets;
mod security;
mod sharded;
mod smoke;
mod starved;
mod support;
mod unattended;
mod upgrade;
