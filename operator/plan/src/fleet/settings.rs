//! Validates the settings that all kinds of resource share, and builds a [`Fleet`] from them.

use std::collections::BTreeMap;

use tandem_api::instances::{
    Auth, Backup, Budgets, Extras, Failover, Maintenance, Metadata, NetworkPolicy, ReclaimPolicy,
    SecurityContext, Service, Sync, Tls, link_secret_name, secret_name,
};
use tandem_api::{Object, ResourceName};

use super::bounds::{check_config, check_intervals, check_secret};
use super::invalid::{InvalidSpec, REPLICAS_MAX};
use super::specification::{ACKS_KEY, Edge, Fleet, GroupSpec};
use crate::timing::Timing;

/// Fields that all kinds have, under the same names.
#[derive(Debug)]
pub(crate) struct Settings<'a> {
    pub(crate) config: &'a BTreeMap<String, String>,
    /// Server configuration from fields that only this kind has.
    pub(crate) derived_config: BTreeMap<&'static str, String>,
    pub(crate) auth: Option<&'a Auth>,
    pub(crate) tls: Option<&'a Tls>,
    pub(crate) backup: Option<&'a Backup>,
    pub(crate) sync: Sync,
    pub(crate) failover: &'a Failover,
    pub(crate) services: BTreeMap<String, Service>,
    pub(crate) pdb: Budgets,
    pub(crate) network_policy: &'a NetworkPolicy,
    pub(crate) common_metadata: &'a Metadata,
    pub(crate) security_context: Option<&'a SecurityContext>,
    pub(crate) reclaim_policy: ReclaimPolicy,
    pub(crate) extras: &'a Extras,
    pub(crate) maintenance: &'a Maintenance,
    pub(crate) pause: bool,
}

impl Settings<'_> {
    /// Checks the settings and adds the groups and their links. `replicas_field` names the field with the
    /// number of replicas of a group.
    pub(crate) fn fleet<K: Object>(
        self,
        object: &K,
        groups: Vec<GroupSpec>,
        edges: Vec<Edge>,
        replicas_field: impl Fn(&GroupSpec) -> String,
    ) -> Result<Fleet, InvalidSpec> {
        let Self {
            config,
            mut derived_config,
            auth,
            tls,
            backup,
            sync,
            failover,
            services,
            pdb,
            network_policy,
            common_metadata,
            security_context,
            reclaim_policy,
            extras,
            maintenance,
            pause,
        } = self;
        let meta = object.meta();
        let name = meta.name.as_deref().unwrap_or_default();
        let name = ResourceName::parse(name).map_err(InvalidSpec::Name)?;
        let acks = sync.durable_acks;
        for group in groups.iter().filter(|group| group.takes_clients()) {
            let (field, replicas) = (replicas_field(group), group.replicas);
            check_count(&field, replicas.into(), 0, REPLICAS_MAX.into())?;
            if group.is_quorum && replicas == 0 {
                return Err(InvalidSpec::QuorumWithoutReplica { field });
            }
            if acks > replicas {
                return Err(InvalidSpec::TooManyAcks {
                    acks,
                    field,
                    replicas,
                });
            }
        }
        check_config(config)?;
        if acks > 0 {
            derived_config.insert(ACKS_KEY, acks.to_string());
        }
        let timing = Timing::from(failover);
        check_intervals(&timing)?;
        let password = auth.and_then(|auth| auth.secret_name.as_ref());
        check_secret("spec.auth.secretName", password)?;
        let users = auth.and_then(|auth| auth.users_secret_name.as_ref());
        check_secret("spec.auth.usersSecretName", users)?;
        check_secret("spec.tls.secretName", tls.map(|tls| &tls.secret_name))?;
        Ok(Fleet {
            name,
            generation: meta.generation.unwrap_or(1),
            groups,
            edges,
            external: Vec::new(),
            uid: meta.uid.clone().unwrap_or_default(),
            config: config.clone(),
            derived_config,
            secret_name: secret_name(meta, auth),
            auth: auth.cloned().unwrap_or_default(),
            link_secret: link_secret_name(meta),
            users_secret: users.cloned(),
            tls: tls.cloned(),
            backup: backup.cloned(),
            timing,
            services,
            budgets: pdb,
            network_policy: network_policy.clone(),
            common_metadata: common_metadata.clone(),
            security_context: security_context.cloned(),
            reclaim_policy,
            extras: extras.parse().map_err(InvalidSpec::Extras)?,
            maintenance: maintenance.clone(),
            pause,
        })
    }
}

/// Checks that a number is within its bounds.
pub(crate) fn check_count(
    field: &str,
    found: usize,
    least: usize,
    most: usize,
) -> Result<(), InvalidSpec> {
    if (least..=most).contains(&found) {
        return Ok(());
    }
    Err(InvalidSpec::Count {
        field: field.into(),
        found,
        least,
        most,
    })
}
