//! Validates the settings that all kinds of resource share, and builds a [`Fleet`] from them.

use std::collections::{BTreeMap, BTreeSet};

use tandem_api::instances::{
    RwTargets, Service, ServiceType, SharedFields, link_secret_name, secret_name,
};
use tandem_api::{Object, ResourceName};

use super::bounds::{check_config, check_intervals, check_master_name, check_secret, check_size};
use super::invalid::{InvalidSpec, REPLICAS_MAX};
use super::specification::{ACKS_KEY, Edge, Fleet, GroupSpec, RW_PORT_KEY, Template};
use crate::timing::Timing;

impl From<SharedFields<'_>> for Template {
    fn from(spec: SharedFields<'_>) -> Self {
        Self {
            image: spec.image.cloned(),
            image_pull_policy: spec.image_pull_policy,
            resources: spec.resources.cloned(),
            storage: spec.storage.clone(),
            scheduling: spec.scheduling.clone(),
            termination_grace_seconds: spec.termination_grace_period_seconds,
        }
    }
}

/// What a kind derives from its own fields.
#[derive(Debug, Default)]
pub(crate) struct Topology {
    pub(crate) groups: Vec<GroupSpec>,
    pub(crate) edges: Vec<Edge>,
    pub(crate) services: BTreeMap<String, Service>,
    pub(crate) rw_targets: RwTargets,
    /// Server configuration from fields that only this kind has.
    pub(crate) derived_config: BTreeMap<&'static str, String>,
    /// Default of `spec.sentinel.enabled`.
    pub(crate) has_sentinel: bool,
}

impl Topology {
    /// Checks and adds the fields that all kinds have. `replicas_field` names the field with the number of replicas
    /// of a group.
    pub(crate) fn fleet<K: Object>(
        self,
        object: &K,
        replicas_field: impl Fn(&GroupSpec) -> String,
    ) -> Result<Fleet, InvalidSpec> {
        let Self {
            groups,
            edges,
            services,
            rw_targets,
            mut derived_config,
            has_sentinel,
        } = self;
        let spec = object.shared_fields();
        let SharedFields {
            config,
            auth,
            tls,
            sync,
            sentinel,
            ..
        } = spec;
        check_size("spec.storage.size", &spec.storage.size)?;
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
        let timing = Timing::from(spec.failover);
        check_intervals(&timing)?;
        let password = auth.and_then(|auth| auth.secret_name.as_ref());
        check_secret("spec.auth.secretName", password)?;
        let users = auth.and_then(|auth| auth.users_secret_name.as_ref());
        check_secret("spec.auth.usersSecretName", users)?;
        check_secret("spec.tls.secretName", tls.map(|tls| &tls.secret_name))?;
        check_master_name(&sentinel.master_name)?;
        let has_sentinel = sentinel.enabled.unwrap_or(has_sentinel);
        let fleet = Fleet {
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
            backup: spec.backup.cloned(),
            restore_from: spec.restore_from.cloned(),
            sentinel: has_sentinel.then(|| sentinel.master_name.clone()),
            external_access: spec.external_access.cloned(),
            timing,
            services,
            rw_targets,
            is_async_by_default: false,
            budgets: spec.pdb,
            network_policy: spec.network_policy.clone(),
            common_metadata: spec.common_metadata.clone(),
            security_context: spec.security_context.cloned(),
            reclaim_policy: spec.reclaim_policy,
            extras: spec.extras.parse().map_err(InvalidSpec::Extras)?,
            maintenance: spec.maintenance.clone(),
            pause: spec.pause,
        };
        check_service_names(&fleet)?;
        check_external_access(&fleet)?;
        check_rw_targets(&fleet, replicas_field)?;
        Ok(fleet)
    }
}

/// Checks that `-rw` selects replicas only if they elect their primary and forward to it.
fn check_rw_targets(
    fleet: &Fleet,
    replicas_field: impl Fn(&GroupSpec) -> String,
) -> Result<(), InvalidSpec> {
    if fleet.rw_targets == RwTargets::Primary {
        return Ok(());
    }
    let groups = || fleet.groups.iter().filter(|group| group.takes_clients());
    let remedy = if let Some(group) = groups().find(|group| group.replicas < 2) {
        format!("raise {} to 2", replicas_field(group))
    } else if groups().any(|group| !group.is_quorum) {
        "set spec.sync.mode to Quorum".to_owned()
    } else if fleet.config.contains_key(RW_PORT_KEY) {
        format!("remove {RW_PORT_KEY} from spec.config")
    } else {
        return Ok(());
    };
    Err(InvalidSpec::RwTargets { remedy })
}

fn check_external_access(fleet: &Fleet) -> Result<(), InvalidSpec> {
    let Some(access) = &fleet.external_access else {
        return Ok(());
    };
    if fleet.secret_name.is_none() {
        return Err(InvalidSpec::ExternalWithoutPassword);
    }
    // Node ports differ by themselves.
    let mut seen = BTreeSet::new();
    let mut given = access
        .addresses
        .iter()
        .filter(|_| access.kind != ServiceType::NodePort);
    match given.find(|(_, it)| !seen.insert((&it.host, it.port))) {
        Some((name, _)) => Err(InvalidSpec::SharedAddress(name.clone())),
        None => Ok(()),
    }
}

/// Checks that no member has the name of the Service `-archive`.
fn check_service_names(fleet: &Fleet) -> Result<(), InvalidSpec> {
    let mut names = fleet.groups.iter().map(|group| group.name.as_str());
    match names.find(|name| fleet.is_archive_service(name)) {
        Some(name) => Err(InvalidSpec::MemberNameTaken { name: name.into() }),
        None => Ok(()),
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
