//! A view of the fields that the specifications of all kinds have.

use std::collections::BTreeMap;

use super::auth::Auth;
use super::backup::{Backup, RestoreFrom};
use super::external::ExternalAccess;
use super::extras::Extras;
use super::failover::{Failover, Sync};
use super::image::ImagePullPolicy;
use super::maintenance::Maintenance;
use super::metadata::Metadata;
use super::policies::{Budgets, NetworkPolicy};
use super::resources::Resources;
use super::scheduling::Scheduling;
use super::security_context::SecurityContext;
use super::sentinel::Sentinel;
use super::storage::{ReclaimPolicy, Storage};
use super::tls::Tls;

/// The fields that all kinds have, under the same names.
#[derive(Debug, Clone, Copy)]
#[expect(missing_docs, reason = "each specification describes its fields")]
pub struct SharedFields<'a> {
    pub image: Option<&'a String>,
    pub image_pull_policy: Option<ImagePullPolicy>,
    pub storage: &'a Storage,
    pub resources: Option<&'a Resources>,
    pub config: &'a BTreeMap<String, String>,
    pub auth: Option<&'a Auth>,
    pub tls: Option<&'a Tls>,
    pub backup: Option<&'a Backup>,
    pub restore_from: Option<&'a RestoreFrom>,
    pub sync: Sync,
    pub sentinel: &'a Sentinel,
    pub external_access: Option<&'a ExternalAccess>,
    pub failover: &'a Failover,
    pub scheduling: &'a Scheduling,
    pub common_metadata: &'a Metadata,
    pub security_context: Option<&'a SecurityContext>,
    pub pdb: Budgets,
    pub network_policy: &'a NetworkPolicy,
    pub termination_grace_period_seconds: u32,
    pub reclaim_policy: ReclaimPolicy,
    pub extras: &'a Extras,
    pub maintenance: &'a Maintenance,
    pub pause: bool,
}
