//! Derives observations for the planner from cached objects.

pub(crate) mod diagnosis;
pub(crate) mod endpoints;
pub(crate) mod history;
pub mod pods;
pub(crate) mod routes;
pub(crate) mod sizes;
pub(crate) mod volumes;
