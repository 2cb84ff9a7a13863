//! Carries out plans with Kubernetes objects.

mod answered;
mod arrange;
pub mod backend;
mod certificate;
pub mod claims;
pub(crate) mod encryption;
pub mod entrances;
pub(crate) mod growth;
mod invitations;
mod nodes;
mod owned;
pub mod password;
mod places;
mod pod_actions;
mod recall;
pub mod repair;
pub mod reports;
mod roles;
pub(crate) mod salvage;
mod secret;
pub(crate) mod shards;
mod specification;
mod status;
mod users;
