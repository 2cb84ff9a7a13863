//! The desired Kubernetes objects: pure builders, one file per concern.

mod admission;
pub(crate) mod avoidance;
pub(crate) mod backup;
pub(crate) mod budgets;
pub mod children;
mod connection;
pub(crate) mod external;
pub mod inheritance;
mod meta;
mod network;
pub mod pod;
mod resources;
mod security;
mod service;
pub mod shards;
pub(crate) mod traffic;
pub mod volume;

pub(crate) use connection::connection;
pub use meta::{meta, missing_meta, retained_meta};
pub use pod::{LINK_SECRET_KEY, PASSWORD_KEY, RW_PORT_VARIABLE, pod, revision, revision_parts};
pub use resources::resources;
pub use volume::volume;
