//! Parts of the specification and status that all kinds of resources share.

mod auth;
mod backup;
pub mod config;
mod external;
mod extras;
mod failover;
mod image;
mod maintenance;
mod metadata;
mod policies;
mod resources;
mod schedule;
mod scheduling;
mod security_context;
mod sentinel;
mod services;
mod shared_fields;
mod status;
mod storage;
mod tls;

pub use auth::{Auth, is_secured, link_secret_name, secret_name};
pub use backup::{ArchivePeriod, Backup, BackupStatus, RestoreFrom, Verify};
pub use config::{LIVE_KEYS, LiveKey, OPERATOR_KEYS, START_KEYS, live_key, user_keys};
pub use external::{ExternalAccess, InstanceAddress};
pub use extras::{Extras, PodExtras};
pub use failover::{Failover, Sync, SyncMode};
pub use image::ImagePullPolicy;
pub use maintenance::Maintenance;
pub use metadata::Metadata;
pub use policies::{Budgets, Egress, NetworkPolicy};
pub use resources::Resources;
pub use scheduling::Scheduling;
pub use security_context::SecurityContext;
pub use sentinel::Sentinel;
pub use services::{RwTargets, Service, ServiceType, Services, SharedServices, TrafficPolicy};
pub use shared_fields::SharedFields;
pub use status::{
    FailoverSummary, FleetStatus, GatewayStatus, GroupStatus, LinkSummary, MemberStatus,
    RemoteSummary, ServiceStatus,
};
pub use storage::{ReclaimPolicy, Storage, bytes};
pub use tls::{ClientCertificates, Tls};
