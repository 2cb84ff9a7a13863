//! Plans for a *fleet*: all groups of one resource, their links and their Services. Start reading at `plan`.

mod addresses;
mod archive;
mod bounds;
mod conditions;
mod crowd;
mod drain;
mod exposure;
mod groups;
mod healing;
mod health;
mod invalid;
mod joining;
mod level;
mod links;
mod maintenance;
mod members;
mod moves;
mod obstacles;
mod phrases;
mod plan;
mod redundancy;
mod requests;
mod reservations;
mod resync;
mod rollout;
mod rw;
mod server_ids;
mod services;
mod settings;
mod specification;
mod spreading;
mod state;
mod status;
mod status_input;
mod steps;
mod successor;
mod surplus;
mod switchovers;
mod sync_mode;
mod too_old;
mod unknown;

pub use crate::outcome::FleetPlan;
pub use bounds::check_config;
pub(crate) use bounds::check_size;
pub(crate) use groups::LAGGING_MS;
pub use invalid::InvalidSpec;
pub(crate) use level::WAITING_FOR_LEVEL;
pub(crate) use members::hub_members;
pub use plan::plan;
pub use rw::may_be_unseen_heir;
pub(crate) use server_ids::assign;
pub(crate) use settings::{Topology, check_count};
pub use specification::{
    ACKS_KEY, DUPLICATION_KEY, Edge, Fleet, GroupKind, GroupSpec, HUB_KEY, LOG_AGE_KEY,
    LOG_LIMIT_KEY, ON_LOST_PLACE_KEY, RW_PORT_KEY, Template,
};
